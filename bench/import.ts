/** `bench import`: the copy and the pause of `pgcm import`, on the cluster that the README installs. The source is on app1. */
import type { Hosts } from '../playground/hosts/hosts.js';
import { bootReadmeHosts, createCluster, readmeHosts } from '../playground/hosts/installed.js';
import { runNumbers } from './common/benchmark.js';
import { spread, type Spread } from './common/measure.js';
import { statements, upgradeCases } from './upgrade.js';

export interface ImportOptions {
  /** The moves go to the cluster and back in turn. */
  readonly runs: number;
  readonly beforeMove?: () => Promise<unknown>;
  readonly print: (line: string) => void;
  readonly signal: AbortSignal;
}

export interface ImportReport {
  readonly bench: 'import';
  readonly errors: number;
  readonly lost: number;
  readonly pause_ms: Spread;
  readonly copy_ms: number;
  readonly pg_dump_ms: number;
}

const PSQL = 'psql -XAtq -v ON_ERROR_STOP=1';
const SOURCE = `${readmeHosts.app1}:5499`;
const APP = 'postgresql://app:app@localhost:6432/app';

const CREATE_SOURCE = `cd /var/lib/postgresql; PATH=$(echo /usr/lib/postgresql/*/bin):$PATH
  initdb --pgdata source --no-sync --encoding UTF8 --locale C.UTF-8 >&2; cd source
  openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=source -addext subjectAltName=IP:${readmeHosts.app1} -keyout server.key -out server.crt
  echo 'hostssl all all all scram-sha-256' >>pg_hba.conf
  printf '%s\\n' port=5499 ssl=on "listen_addresses='*'" wal_level=logical >>postgresql.conf
  cat server.crt`;

/** A unit of its own outlives the command. Before PostgreSQL 16, the way back needs a superuser. */
const START_SOURCE = `systemd-run --unit source --uid postgres --service-type notify /usr/lib/postgresql/*/bin/postgres -D /var/lib/postgresql/source &&
  runuser -u postgres -- ${PSQL} -p 5499 -c "CREATE USER app PASSWORD 'app'; CREATE USER mover SUPERUSER PASSWORD 'mover'" -c 'CREATE DATABASE app OWNER app'`;

const WRITE = `until [ -e /run/stop-writing ]; do echo "insert into t2 (pad) values ('') returning id;"; sleep 0.05; done |
  psql -XAtq ${APP} -c '\\timing on' -f - 2>&1 || true`;

export async function benchImport(
  options: ImportOptions & { readonly release?: string | undefined },
): Promise<ImportReport> {
  const { release, print, signal } = options;
  const hosts = await bootReadmeHosts({
    name: 'bench-import',
    isInstalled: true,
    release,
    log: print,
    signal,
  });
  try {
    await createCluster(hosts, (line) => print(line.replace(/ --token \S+/, '')));
    return await measureImport(hosts, upgradeCases.many, options);
  } finally {
    await hosts.end();
  }
}

export async function measureImport(
  hosts: Hosts,
  size: Parameters<typeof statements>[0],
  { runs, beforeMove, print, signal }: ImportOptions,
): Promise<ImportReport> {
  const run = (host: string, command: string, input = ''): Promise<string> =>
    hosts.check(host, `cd /; ${command}`, { input, timeoutMs: 900_000, signal });
  const timed = async (command: string, input = ''): Promise<number> => {
    const began = performance.now();
    print(await run('pg01', command, input));
    return Math.round(performance.now() - began);
  };
  const asPostgres = 'runuser -u postgres -- bash -euo pipefail';
  await run(
    'pg01',
    'cat >/root/source.crt; echo mover:mover >/root/passwords',
    await run('app1', asPostgres, CREATE_SOURCE),
  );
  await run('app1', START_SOURCE);
  await run('app1', `${PSQL} postgresql://app:app@${SOURCE}/app`, statements(size));
  const plain = await timed(
    asPostgres,
    `createdb plain; pg_dump postgresql://mover:mover@${SOURCE}/app | ${PSQL} -o /dev/null plain`,
  );
  await run('pg01', asPostgres, 'dropdb --force plain');
  await timed('pgcm config set wal_level=logical --restart');
  const copy = await timed(
    `pgcm import copy 'postgresql://mover@${SOURCE}?sslrootcert=/root/source.crt' --passwords-file /root/passwords`,
  );
  const written: string[] = [];
  for (const number of runNumbers(runs)) {
    await beforeMove?.();
    await run('app1', 'rm -f /run/stop-writing');
    const move = timed(`pgcm import ${number % 2 === 1 ? 'switch' : 'back'}`);
    const [output] = await Promise.all([
      run('app1', WRITE),
      move.finally(() => run('app1', 'touch /run/stop-writing')),
    ]);
    if (!/^\d+$/m.test(output)) throw new Error(`the client has written nothing: ${output}`);
    written.push(output);
  }
  await timed('pgcm import finish');
  const found = new Set((await run('app1', `${PSQL} ${APP} -c 'select id from t2'`)).split('\n'));
  const lines = written.flatMap((output) => output.split('\n'));
  const longest = (output: string): number =>
    Math.max(...[...output.matchAll(/^Time: ([\d.]+)/gm)].map(([, ms]) => Number(ms)));
  return {
    bench: 'import',
    errors: lines.filter((line) => /error|fatal|was lost/i.test(line)).length,
    lost: lines.filter((line) => /^\d+$/.test(line) && !found.delete(line)).length,
    pause_ms: spread(written.map(longest)),
    copy_ms: copy,
    pg_dump_ms: plain,
  };
}
