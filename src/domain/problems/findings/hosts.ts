import { formatSeconds } from '../../spans.js';
import type { Milliseconds } from '../../time.js';
import { findings, problems } from '../catalogue.js';
import type { Names } from './phrases.js';

/** `fatalHost` is the primary, if etcd would lose its majority with that host. */
type SilentVoter = { addresses: Names; fatalHost: string | undefined; hasMajority: boolean };

const loss = ({ fatalHost }: Pick<SilentVoter, 'fatalHost'>): string =>
  fatalHost === undefined
    ? ''
    : `. If the host of the primary ${fatalHost} is lost, etcd has no majority, and there is no failover`;

const IF_MOST_ARE_LOST =
  '. If most hosts of a native cluster are lost for good, run on a surviving database host: pgcm recover --dry-run';

export type HostPause = Readonly<{ member: string; span: Milliseconds }>;

/** How a member's report contradicts its PostgreSQL. */
// prettier-ignore
export const outdated = problems({
  'report-has-other-role': (v: { state: string; role: string }) => [`it says ${v.state}, but PostgreSQL runs as a ${v.role}`],
  'report-has-other-stream': (v: { streams: boolean }) => [`it says that this standby receives ${v.streams ? 'WAL, but it does not' : 'no WAL, but it does'}`],
});

/** Whole hosts, and their members of etcd. */
// prettier-ignore
export const ofHosts = findings({
  'not-checked': { 'voters-not-reached': () => ['pgcm cannot tell whether each member of etcd works, because this host reaches none at its own address',
    'run pgcm status on a database host'] },
  'etcd-majority': { 'too-few-voters': (v: { voters: number; fatalHost: string | undefined; runsPostgres: boolean }) => [`etcd has only ${v.voters === 1 ? 'one voting member' : `${v.voters} voting members`}${loss(v) || '. While one of them is down, no standby can be promoted'}`,
    v.runsPostgres
      ? 'if pgcm created this etcd, add a database host or a witness. To get the join command, run: pgcm token. On a host that was left behind by a recovery, run: pgcm repair-etcd'
      : 'add members to etcd on other hosts'] },
  'etcd-member-down': {
    'voter-stalled': (v: SilentVoter) => [`this member of etcd (${v.addresses.join(', ')}) answers, but does not store writes in time. The disk of its data directory probably hangs${loss(v)}`,
      'check the storage of that host, and run there: journalctl --dmesg'],
    'voter-host-down': (v: SilentVoter) => [`this host (${v.addresses.join(', ')}) seems down: its member of etcd does not answer, nor does its pgcm${loss(v)}`,
      `start that host, or check its network and services${v.hasMajority ? '' : IF_MOST_ARE_LOST}`],
    'voter-silent': (v: SilentVoter & { isHostUp: boolean }) => [`this member of etcd (${v.addresses.join(', ')}) does not answer, or has lost the others${loss(v)}`,
      `${v.isHostUp ? '' : 'start that host, or '}run there: systemctl start pgcm-etcd (if you installed etcd yourself: systemctl start etcd). If it runs, check the firewalls${v.hasMajority ? '. If it has lost its data or has a new address, run there: pgcm repair-etcd' : v.isHostUp ? '' : IF_MOST_ARE_LOST}`],
  },
  'not-known': { 'voters-unanswered': () => ['etcd works, but most of its members did not answer this host in time',
    'repeat this command. If this stays, check the load of this host, and its connections to the other members of etcd'] },
  'second-machine': { 'machine-has-twin': (v: { address: string; found: Names }) => [`the machine at ${v.found.join(', ') || 'another address'} has the identity of this member, which belongs to ${v.address}. pgcm does nothing on that machine`,
    'if it is a copy, switch it off. If the member has moved there, see "A machine was copied" in docs/troubleshooting.md'] },
  'needless-failovers': {
    'paused-hosts-replaced': (v: { pauses: readonly HostPause[]; advised: Milliseconds }) => {
      const shown = v.pauses.slice(0, 6).map(({ member, span }) => `${formatSeconds(span)} on ${member}`);
      const [failovers, pauses] = v.pauses.length === 1 ? ['a failover', 'pause'] : [`${v.pauses.length} failovers`, 'latest pauses'];
      return [
        `${failovers} in the last 24 hours replaced a primary whose host was only paused or cut off. The ${pauses} took about ${shown.join(', ')}`,
        `to wait for such a host, run: pgcm config set silence-timeout=${v.advised / 1_000}s`,
      ];
    },
  },
});
