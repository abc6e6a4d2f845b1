import { decisions, type Decision, type View } from '../../src/member/decide/decide.js';
import { replaceGenerated, table } from './markdown.js';

/**
 * `pgcm supervise` runs PostgreSQL according to the rules in `decisions`. The functions below put the conditions of
 * these rules into words, for the table in docs/developers/architecture.md.
 */
const conditions: { readonly [K in keyof View]-?: (values: readonly View[K][]) => string } = {
  maintenance: () => 'maintenance mode is on',
  record: ([state]) =>
    state === 'good'
      ? 'the entitlement record is in order'
      : state === 'unreadable'
        ? 'etcd does not answer'
        : state === 'missing'
          ? 'this member has never seen an entitlement record'
          : 'the entitlement record is lost, damaged or too old, or belongs to another cluster',
  local: (states) => states.map((state) => localTexts[state]).join(' or '),
  isFrozen: () => 'the postmaster has not answered for `hang-timeout`',
  isConfirmed: ([yes]) =>
    `the entitlement record ${yes === true ? 'names' : 'does not name'} this member as the primary`,
  isCutOff: () =>
    'the outage has lasted for `isolation-timeout`,<br>**and** a promotable standby is not streaming from this member',
  primary: ([state]) => `the primary ${state === 'works' ? 'works' : 'is lost'}`,
  stream: ([state]) =>
    state === 'differs'
      ? 'this member has WAL that the primary never had'
      : 'this member is configured to stream from a member that is not the primary',
  isPromotable: ([yes]) => `this member ${yes === true ? 'has all' : 'may lack'} acknowledged commits`,
  hasBacklog: () => 'it is replaying a large backlog of WAL',
  needsRestart: () =>
    'it runs with a recovery target or with lower limits than the primary, or pgcm has not started it',
  isClaimed: ([yes]) =>
    yes === true ? 'a promotion has begun, and may still succeed' : 'no promotion has begun',
  sortsOtherwise: () => 'this member sorts text otherwise than the last primary',
  isHalted: () => 'a restore of the cluster is replacing the data',
  upgrade: ([state = 'ended']) =>
    ({
      converting: 'a major upgrade is converting the data',
      ended: 'a major upgrade has ended',
      reserve: 'this member is the reserve of a major upgrade',
    })[state],
  isLeftAlone: () => 'this member is in maintenance',
  order: ([kind]) => `an operation has the order \`${String(kind)}\` for this member`,
  isHandingOver: () => 'the target of a switchover waits for its shutdown',
  cannotServe: () => 'it [cannot serve](#a-primary-that-cannot-serve), but a promotable standby could',
  isReserved: () => 'a switchover was requested in the last seconds',
  isRequested: () => 'a switchover to this member is requested',
};

const localTexts: Readonly<Record<View['local'], string>> = {
  empty: 'the data directory is empty',
  vanished: 'the local data has disappeared',
  foreign: 'the local data belongs to another cluster',
  unfinished: 'its data is incomplete',
  remains: 'the postmaster is gone, but its child processes still run',
  stopped: 'PostgreSQL is stopped',
  starting: 'PostgreSQL is starting',
  standby: 'PostgreSQL runs as a standby',
  primary: 'PostgreSQL runs as a primary',
};

/** Puts the current decision table into `document`, the text of docs/developers/architecture.md. */
export function withDecisionTable(document: string): string {
  const rows = decisions.map(({ when, action, why }: Decision) => [describe(when), action, why]);
  return replaceGenerated(document, 'decisions', table([['if', 'then', 'because'], ...rows]));
}

function describe(when: Decision['when']): string {
  const texts = (Object.keys(when) as (keyof View)[]).map((name) => {
    const value: unknown = when[name];
    const words = conditions[name] as (values: readonly unknown[]) => string;
    return words(Array.isArray(value) ? value : [value]);
  });
  return texts.length === 0 ? 'anything else' : texts.join(',<br>**and** ');
}
