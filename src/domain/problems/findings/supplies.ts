import type { Supply } from '../../checks/checkup.js';
import { findings } from '../catalogue.js';
import type { Problem } from '../problem.js';
import type { Words } from '../word.js';
import { counted } from './phrases.js';

const share = ({ used, limit }: Supply): string => `${counted(used)} of ${counted(limit)} are in use`;

/** The systemd unit of a cgroup, if its name is harmless in a shell. */
const unitOf = (group: string): string | undefined =>
  /\/([\w@.-]+\.(?:service|slice|scope))$/.exec(group)?.[1];

function raising({ place, limit }: Supply): string {
  const unit = unitOf(place);
  if (unit !== undefined) return `run there: systemctl set-property ${unit} TasksMax=${2 * limit}`;
  if (place.startsWith('/')) return 'raise pids.max of that cgroup, which may be the limit of a container';
  return place.startsWith('Limit')
    ? `set ${place}=${2 * limit} in the systemd unit that starts PostgreSQL, restart that unit, and then PostgreSQL`
    : `put the value into /etc/sysctl.d, and run there: sysctl -w ${place}=${2 * limit}`;
}

const nearLimit =
  (what: string, effect: string) =>
  (v: Supply): Words => [
    `${what} run out: ${share(v)}, by the limit ${v.place.startsWith('/') ? `of the cgroup ${v.place}` : v.place}. At the limit, ${effect}`,
    `end what uses so many. Or, to raise the limit, ${raising(v)}`,
  ];

/** What runs out, other than disk space. `folder` is `place` as a word for a shell. */
// prettier-ignore
export const ofSupplies = findings({
  'disk-full': { 'inodes-run-out': (v: Supply & { folder: string }) => [`the disk of ${v.place} runs out of inodes: ${share(v)}. Without one, no file can be created, although bytes are free`,
    `delete small files, but never in the data directory. To find them, run there: du --inodes -x "$(stat -Lc %m ${v.folder})" | sort -n | tail`] },
  'limit-near': {
    'open-files-run-out': nearLimit('open files', 'logins and queries fail'),
    'processes-run-out': nearLimit('processes', 'PostgreSQL begins no session'),
  },
  wraparound: { 'multixact-members-run-out': (v: Supply & { cause: Problem | undefined }, primary) => [
    `the members of multixacts run out: ${share(v)}. At the limit, PostgreSQL refuses to lock a row for several transactions, as foreign keys do. The oldest multixact is in the database ${v.place}${v.cause ? `. VACUUM may be held back by ${v.cause.text}` : ''}. A failover cannot help`,
    `${v.cause ? `${v.cause.wayOut}. Then ` : ''}run on ${primary} as the user postgres: vacuumdb --all --freeze`] },
});
