/** The use of memory, files and disks on installed hosts, and its trend. */
import { spread } from '../../../bench/common/measure.js';
import type { Hosts } from '../../../playground/hosts/hosts.js';
import { readmeHosts } from '../../../playground/hosts/installed.js';
import { REPOSITORY } from './schedules.js';

export interface Sample {
  readonly minute: number;
  readonly host: string;
  /** A program or a folder. */
  readonly subject: string;
  readonly measure: 'pid' | 'memory, MB' | 'open files' | 'size, MB' | 'size, kB';
  readonly value: number;
}

/** Prints lines of the form SUBJECT|MEASURE|VALUE. A file may vanish while du counts, so its errors are ignored. */
const FUNCTIONS = `
  program() {
    echo "$1|pid|$2"
    echo "$1|memory, MB|$(awk '/^VmRSS/ { print $2 / 1024 }' /proc/$2/status)"
    echo "$1|open files|$(ls /proc/$2/fd | wc -l)"
  }
  unit() { program "$1" "$(systemctl show --value -p MainPID "$1")"; }
  size() { echo "$1|size, $2|$(du -s -B "1$2" $3 2>/dev/null | cut -f 1)"; }`;

const ON_EVERY_HOST = `${FUNCTIONS}
  unit pgcm-proxy
  unit pgbouncer
  size /var/log MB /var/log`;

const ON_DATABASE_HOSTS = `${ON_EVERY_HOST}
  unit pgcm-supervise
  program notifier "$(pgrep --parent "$(systemctl show --value -p MainPID pgcm-supervise)" --full web-collector)"
  unit pgcm-etcd
  size "etcd's database" kB /var/lib/pgcm-etcd/member/snap/db
  size /var/lib/pgcm-etcd MB /var/lib/pgcm-etcd
  size /var/lib/pgcm kB /var/lib/pgcm
  size 'data without WAL' MB '--exclude pg_wal /var/lib/postgresql'
  size WAL MB '/var/lib/postgresql/*/pgcm/pg_wal'
  size repository MB ${REPOSITORY}`;

export async function sampleResources(hosts: Hosts, minute: number): Promise<readonly Sample[]> {
  const samples: Sample[] = [];
  for (const host of Object.keys(readmeHosts)) {
    const output = await hosts.check(host, host === 'app1' ? ON_EVERY_HOST : ON_DATABASE_HOSTS);
    for (const line of output.trim().split('\n')) {
      const [subject = '', measure, value] = line.split('|');
      if (!value) throw new Error(`${subject} is missing on ${host}`);
      samples.push({ minute, host, subject, measure: measure as Sample['measure'], value: Number(value) });
    }
  }
  return samples;
}

/** A restart would hide a leak, and nothing in the routine asks for one. */
export function restarts(samples: readonly Sample[]): readonly string[] {
  const pids = samples.filter(({ measure }) => measure === 'pid');
  return pids.flatMap(({ minute, host, subject, value }) => {
    const before = pids.findLast(
      (one) => one.minute < minute && one.host === host && one.subject === subject,
    );
    return before && before.value !== value
      ? [`${subject} has restarted on ${host} in minute ${minute}`]
      : [];
  });
}

/** A Markdown table with the median and the range of all hosts' samples, for each quarter of the run. */
export function trendTable(samples: readonly Sample[], minutes: number): string {
  const nameOf = ({ subject, measure }: Sample): string => `${subject}: ${measure}`;
  const names = new Set(samples.filter(({ measure }) => measure !== 'pid').map(nameOf));
  const cell = (name: string, quarter: number): string => {
    const own = samples.filter(
      (one) => nameOf(one) === name && Math.floor((4 * one.minute) / minutes) === quarter,
    );
    if (own.length === 0) return 'no sample';
    const { min, median, max } = spread(own.map(({ value }) => value));
    return `${median} (${min} to ${max})`;
  };
  const rows = [
    ['quarter of the run', 'first', 'second', 'third', 'last'],
    Array<string>(5).fill('---'),
    ...[...names].map((name) => [name, ...[0, 1, 2, 3].map((quarter) => cell(name, quarter))]),
  ];
  return rows.map((cells) => `| ${cells.join(' | ')} |`).join('\n');
}
