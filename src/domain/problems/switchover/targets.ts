import { aboutThisMember } from '../../checks/away.js';
import { findings } from '../catalogue.js';
import type { ForeignText, Problem } from '../problem.js';
import { whyNoApi } from './nodes.js';

type Why = { readonly why: Problem };
type State = { readonly state: string };
type Safe = { readonly safe: readonly string[] };

const REPAIR =
  'pgcm moves the primary only to a standby that streams and has every commit: repair this standby first';
const CHOOSE = 'choose another member, or configure the cluster manager to allow this one';
const UNFIT = 'repair this standby first; for the details, run: pgcm status';
const CATCH_UP = 'wait until this standby has caught up, or raise max-lag';

export const otherTargets = ({ safe }: Safe): string =>
  safe.length === 0
    ? 'no member can be promoted safely now: start or repair a standby; to see the problems of each member, run: pgcm failover --dry-run'
    : `members that can be promoted safely now: ${safe.join(', ')}`;

/** Why a member cannot become the primary in a switchover. */
// prettier-ignore
export const targetFinding = findings({
  'no-sync-standby': {
    'standbys-unknown': () => ['PostgreSQL on the primary does not answer, so its standbys are not known', 'see the log of pgcm supervise'],
    'target-missing': () => ['the primary is the only member of the cluster', 'add a standby'],
    'target-away': ({ why }: Why, member) => [`${aboutThisMember(why, member)} (to bring it back, ${why.wayOut})`, REPAIR],
    'target-offline': () => ['this member is offline', REPAIR],
    'target-unclean': () => ['the cluster manager reports this member as unclean', REPAIR],
    'target-wrong-role': ({ role }: { role: string }) => [`the role of this member is ${role}, not standby`, REPAIR],
    'target-not-synchronous': ({ state }: State) => [`this standby is not synchronous (${state})`, REPAIR],
    'target-disconnected': () => ['this standby is not connected to the primary', REPAIR],
    'target-name-taken': ({ from, address }: Record<'from' | 'address', string | undefined>) => [`a standby with this member's name connects from ${from ?? 'another address'}, not from this member's address ${address ?? ''}`, REPAIR],
    'target-not-streaming': ({ state }: State) => [`this standby is not streaming (state ${state})`, REPAIR],
    'target-not-awaited': ({ state }: State) => [`commits do not wait for this standby (${state})`, REPAIR],
    'target-without-api': ({ silent }: { silent: readonly string[] }) => [`pgcm cannot ask this member whether it is a standby: ${whyNoApi(silent)}`, REPAIR],
    'target-silent': () => ['PostgreSQL on this member does not answer', REPAIR],
    'target-not-in-recovery': () => ['PostgreSQL on this member reports that it is not a standby', REPAIR],
    'target-not-receiving': () => ['PostgreSQL on this member reports that it receives no WAL', REPAIR],
    'target-of-other-cluster': () => ['this member belongs to another cluster: its system identifier differs from the system identifier of the primary', REPAIR],
  },
  'not-a-candidate': {
    'target-is-primary': (values: Safe) => ['this member is already the primary', otherTargets(values)],
    'target-unknown': (values: Safe) => ['the cluster has no member with this name', otherTargets(values)],
    'target-barred': ({ why }: { why: string }) => [why, CHOOSE],
    'target-in-maintenance': (_: undefined, member) => [`this member is in maintenance (to end that: pgcm maintenance off ${member})`, CHOOSE],
    'target-without-priority': (_: undefined, member) => [`this member has priority 0 (to change that: pgcm member set ${member} priority=50)`, CHOOSE],
  },
  unfit: {
    'target-unfit': ({ why }: Why) => [why.text, UNFIT],
    'target-ignores-reloads': () => ['PostgreSQL on this member ignores reloads, because its configuration has an error', UNFIT],
  },
  lag: {
    'target-lag-unknown': () => ['this standby has not reported how much WAL it has', CATCH_UP],
    'target-lags': ({ lag, maxLag }: { lag: number; maxLag: number }) => [`this standby lags by ${lag} bytes, more than max-lag (${maxLag} bytes)`, CATCH_UP],
  },
  'stale-walsender': {
    'target-sender-stale': ({ why }: { why: ForeignText }) => [`the connection of this standby is stale: ${why.text}`, 'repair this standby, or terminate its connection on the primary (pg_terminate_backend)'],
    'sender-stale': ({ why, address, handsOver }: { why: ForeignText; address: string | undefined; handsOver: boolean }) => {
      const found = `this replication connection${address === undefined ? '' : ` from ${address}`} is stale: ${why.text}`;
      if (handsOver) return [`${found}; clients may wait a little longer`];
      return [`${found}; in a failover, the old primary would wait for this connection before it stops`, 'repair the server that uses this connection, or terminate the connection on the primary (pg_terminate_backend)'];
    },
  },
});
