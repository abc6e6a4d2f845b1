import { sentInDoubt, written } from './etcd.js';
import { goneDown } from './postgres.js';
import type { Agent, EntitlementRecord, MemberId, State } from './state.js';
import {
  barrier,
  bit,
  has,
  memberOf,
  nameOf,
  namesText,
  nobody,
  ready,
  withMember,
  withPostgres,
} from './state.js';
import { namesFor } from './supervise.js';
import { canStream, rewound, shutdownCheckpoint, timelineOf } from './wal.js';
import type { ModelStep, World } from './world.js';
import { reliable, possible } from './world.js';

/**
 * Simulates pgcm's resource agent for Pacemaker, and returns what the agent can do next on this member. Pacemaker calls
 * the agent for one action at a time. Any call can hang.
 *
 * "The record" is the key in etcd that says who is the primary and who may be promoted. "The barrier" is a value of
 * synchronous_standby_names that makes all commits wait. rules.ts lists the numbered rules of the failover protocol.
 * Each rule can be disabled, to test whether it is needed.
 */
export function agentSteps(world: World, state: State, id: MemberId): readonly ModelStep[] {
  const { agent, postgres } = memberOf(state, id);
  switch (agent.stage) {
    case 'ready':
      if (postgres.run === 'down') return [...start(world, state, id), ...withdraw(world, state, id)];
      if (postgres.run === 'standby') return [...claim(world, state, id), ...restartDiverged(state, id)];
      if (postgres.run === 'primary') return [...monitor(world, state, id), ...demote(world, state, id)];
      return postgres.run === 'stopping' ? stopped(state, id) : [];
    case 'claimed':
      return [...promote(state, id), ends(state, id)];
    case 'promoted':
      return [...confirm(world, state, id), ...liftEarly(world, state, id), ends(state, id)];
    case 'confirmed':
      return lift(world, state, id);
    case 'withdrawn':
      return [...touch(state, id), ends(state, id)];
    case 'rewinding':
      return [...copy(state, id), ends(state, id)];
  }
}

/** PostgreSQL always starts as a standby. If rule 7 is enabled, it starts with the barrier in place. */
export function start({ rules }: World, state: State, id: MemberId): readonly ModelStep[] {
  if (memberOf(state, id).lost) return [];
  const next = withPostgres(state, id, { run: 'standby', ...(rules['7'] ? { names: barrier } : {}) });
  return [reliable(`${nameOf(id)}: PostgreSQL starts as a standby`, next)];
}

/**
 * Starts a promotion. The agent checks that the record lists this member as promotable (rule 8). Then the agent
 * "claims" the next timeline: it reserves that number by writing it into the record.
 */
export function claim(world: World, state: State, id: MemberId): readonly ModelStep[] {
  const { rules, bounds } = world;
  const { record } = state;
  const { postgres } = memberOf(state, id);
  const timeline = (rules['9'] ? record.highest : timelineOf(postgres.wal)) + 1;
  if (timeline > bounds.timelines) return [];
  if (rules['8'] ? !has(record.entitled, id) : !isAhead(state, id)) return [];
  if (!rules['10'] && lacksShutdownCheckpoint(state, id)) return [];
  const running = memberOf(state, record.primary).postgres.run === 'primary' && record.primary !== id;
  if (running && !bounds.faults.unfenced) return [];
  const highest = Math.max(timeline, record.highest);
  const claimed = { ...record, claimant: id, claimed: timeline, highest };
  const step = running ? possible : reliable;
  const what = `${nameOf(id)}: the agent starts a promotion and claims timeline ${timeline}`;
  return compareAndSet(world, state, id, claimed, {
    step: (next) => step(what, withAgent(next, id, { stage: 'claimed', fresh: true, timeline })),
    doubt: (next) => possible(`${what}, but gets no answer from etcd`, next),
  });
}

function compareAndSet(
  { bounds }: World,
  state: State,
  id: MemberId,
  record: EntitlementRecord,
  outcome: { readonly step: (next: State) => ModelStep; readonly doubt: (next: State) => ModelStep },
): readonly ModelStep[] {
  const made = outcome.step(written(state, record, id));
  if (state.late.length >= bounds.faults.doubt) return [made];
  return [made, outcome.doubt(sentInDoubt(state, record))];
}

/** Whether this member has at least as much WAL as every running standby. Used only if rule 8 is disabled. */
function isAhead(state: State, id: MemberId): boolean {
  const own = memberOf(state, id).postgres.wal.length;
  return state.members.every(({ postgres }) => postgres.run !== 'standby' || postgres.wal.length <= own);
}

/**
 * Whether the old primary has shut down cleanly, but this member has not received the shutdown checkpoint. If rule 10
 * is disabled, a promotion waits for this checkpoint.
 */
function lacksShutdownCheckpoint({ record, members }: State, id: MemberId): boolean {
  const old = members[record.primary]?.postgres.wal ?? '';
  const own = members[id]?.postgres.wal ?? '';
  return record.primary !== id && old.endsWith(shutdownCheckpoint) && own.length < old.length;
}

function promote(state: State, id: MemberId): readonly ModelStep[] {
  const { agent, postgres } = memberOf(state, id);
  if (postgres.run !== 'standby') return [];
  const next = withPostgres(state, id, {
    ...{ run: 'primary', upstream: nobody, waits: postgres.names !== 0 },
    wal: postgres.wal + String(agent.timeline),
  });
  const what = `${nameOf(id)}: PostgreSQL is promoted to timeline ${agent.timeline}`;
  return [reliable(what, withAgent(next, id, { stage: 'promoted', session: true }))];
}

/**
 * Confirms the promotion: the agent writes this member into the record as the new primary, with a compare-and-set. If
 * etcd does not answer, the agent tries again.
 */
function confirm(world: World, state: State, id: MemberId): readonly ModelStep[] {
  const { agent } = memberOf(state, id);
  const { record } = state;
  const isMine = record.primary === id && record.timeline === agent.timeline;
  if (!agent.fresh && !isMine) return [stepDown(world, state, id)];
  const entitled = isMine ? record.entitled : bit(id);
  const confirmed = {
    ...record,
    primary: id,
    timeline: agent.timeline,
    claimant: nobody,
    claimed: 0,
    entitled,
  };
  const what = `${nameOf(id)}: the agent confirms that ${nameOf(id)} is the primary; members that may be promoted: ${namesText(entitled)}`;
  return compareAndSet(world, state, id, confirmed, {
    step: (next) => reliable(what, withAgent(next, id, { stage: 'confirmed', fresh: true })),
    doubt: (next) => possible(`${what}, but gets no answer from etcd`, next),
  });
}

function stepDown({ rules }: World, state: State, id: MemberId): ModelStep {
  const over = withAgent(state, id, ready);
  return rules['9-step-down']
    ? reliable(
        `${nameOf(id)}: the promotion is not confirmed, so the agent stops PostgreSQL`,
        goneDown(over, id),
      )
    : reliable(
        `${nameOf(id)}: the promotion is not confirmed, but PostgreSQL keeps running`,
        withPostgres(over, id, { names: 0 }),
      );
}

function liftEarly({ rules }: World, state: State, id: MemberId): readonly ModelStep[] {
  const { run, names } = memberOf(state, id).postgres;
  if (rules['8-confirm'] || run !== 'primary' || names === 0) return [];
  const what = `${nameOf(id)}: the agent removes the barrier before the promotion is confirmed`;
  return [reliable(what, withPostgres(state, id, { names: 0 }))];
}

function lift(world: World, state: State, id: MemberId): readonly ModelStep[] {
  const { agent, postgres } = memberOf(state, id);
  const over = withAgent(state, id, ready);
  const may = agent.session || (!world.rules['2-agent'] && postgres.run === 'primary');
  if (!may)
    return [
      reliable(
        `${nameOf(id)}: the agent has lost its connection to PostgreSQL and cannot remove the barrier`,
        over,
      ),
    ];
  const names = namesFor(world, id, bit(id));
  const what = `${nameOf(id)}: the agent sets synchronous_standby_names = ${namesText(names)}`;
  return [reliable(what, withPostgres(over, id, { names }))];
}

function monitor({ rules }: World, state: State, id: MemberId): readonly ModelStep[] {
  const { primary, timeline } = state.record;
  const isOther = rules['11-timeline'] && timeline !== timelineOf(memberOf(state, id).postgres.wal);
  if (!rules['11'] || (primary === id && !isOther)) return [];
  const what = `${nameOf(id)}: the agent's monitor call stops PostgreSQL, because the record says that the primary is ${nameOf(primary)} on timeline ${timeline}`;
  return [reliable(what, goneDown(state, id))];
}

export function demote({ bounds }: World, state: State, id: MemberId): readonly ModelStep[] {
  if (!bounds.faults.move) return [];
  const { wal } = memberOf(state, id).postgres;
  const next = withPostgres(state, id, {
    run: 'stopping',
    waits: false,
    waiting: 0,
    wal: wal + shutdownCheckpoint,
  });
  return [possible(`${nameOf(id)}: the agent demotes PostgreSQL, which writes a shutdown checkpoint`, next)];
}

function stopped(state: State, id: MemberId): readonly ModelStep[] {
  return [reliable(`${nameOf(id)}: PostgreSQL has stopped`, goneDown(state, id))];
}

/**
 * A standby that has diverged from the primary cannot stream until pg_rewind has repaired it. pg_rewind needs a stopped
 * server, so the agent's periodic `monitor` action stops such a standby.
 */
function restartDiverged(state: State, id: MemberId): readonly ModelStep[] {
  const { postgres } = memberOf(state, id);
  if (postgres.upstream !== nobody || !hasDivergedFrom(state, id, state.record.primary)) return [];
  return [
    reliable(
      `${nameOf(id)}: the agent stops PostgreSQL for pg_rewind, because the data has diverged from ${nameOf(state.record.primary)}`,
      goneDown(state, id),
    ),
  ];
}

export function hasDivergedFrom(state: State, id: MemberId, source: MemberId): boolean {
  const its = memberOf(state, source).postgres;
  if (source === id || its.run !== 'primary') return false;
  return !canStream(memberOf(state, id).postgres.wal, its.wal);
}

/**
 * Prepares pg_rewind on a member whose data has diverged. The agent first removes this member from the record's list of
 * promotable members (rule 15). The source for pg_rewind must be a primary whose promotion is confirmed in etcd (rule
 * `9-rewind`).
 */
export function withdraw(world: World, state: State, id: MemberId, isOrdered = false): readonly ModelStep[] {
  const { rules } = world;
  if (memberOf(state, id).lost) return [];
  return state.members.flatMap((_, source) => {
    const isSource = !rules['9-rewind'] || (source === state.record.primary && isConfirmed(state, source));
    if (!isSource || !(isOrdered ? source !== id : hasDivergedFrom(state, id, source))) return [];
    const begun = { stage: 'withdrawn', source } as const;
    const why = isOrdered ? 'has an order to copy the data of' : 'finds that the data has diverged from';
    const what = `${nameOf(id)}: the agent ${why} ${nameOf(source)}`;
    const isNamed = has(state.record.entitled, id);
    if (!rules['15'] || (!rules['15-always'] && !isNamed)) {
      return [reliable(`${what}, and prepares pg_rewind`, withAgent(state, id, begun))];
    }
    const record = { ...state.record, entitled: state.record.entitled & ~bit(id) };
    return compareAndSet(world, state, id, record, {
      step: (next) =>
        reliable(`${what}, and removes ${nameOf(id)} from the record`, withAgent(next, id, begun)),
      doubt: (next) =>
        possible(
          `${what}, and tries to remove ${nameOf(id)} from the record, but gets no answer from etcd`,
          next,
        ),
    });
  });
}

function isConfirmed({ record, members }: State, id: MemberId): boolean {
  return timelineOf(members[id]?.postgres.wal ?? '') === record.timeline;
}

/**
 * pg_rewind starts to change the files of this member. An interruption leaves the data directory unusable.
 */
function touch(state: State, id: MemberId): readonly ModelStep[] {
  const { agent, postgres } = memberOf(state, id);
  const source = memberOf(state, agent.source).postgres;
  if (source.run !== 'primary' || postgres.run !== 'down') return [];
  if (rewound(postgres.wal, source.wal) === postgres.wal) {
    return [reliable(`${nameOf(id)}: pg_rewind finds nothing to do`, withAgent(state, id, ready))];
  }
  const next = withPostgres(withAgent(state, id, { stage: 'rewinding' }), id, { wal: '' });
  return [reliable(`${nameOf(id)}: pg_rewind starts to change files`, next)];
}

function copy(state: State, id: MemberId): readonly ModelStep[] {
  const { agent } = memberOf(state, id);
  const source = memberOf(state, agent.source).postgres;
  if (source.run !== 'primary') return [];
  const next = withPostgres(withAgent(state, id, ready), id, { wal: source.wal });
  return [reliable(`${nameOf(id)}: pg_rewind has finished`, next)];
}

function ends(state: State, id: MemberId): ModelStep {
  return reliable(`${nameOf(id)}: the agent's call times out`, withAgent(state, id, ready));
}

export function withAgent(state: State, id: MemberId, change: Partial<Agent>): State {
  return withMember(state, id, { agent: { ...memberOf(state, id).agent, ...change } });
}
