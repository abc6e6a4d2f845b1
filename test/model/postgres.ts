import type { MemberId, Postgres, Sender, State } from './state.js';
import { memberOf, nameOf, namesText, nobody, withMember, withPostgres } from './state.js';
import type { Walsender } from './synchronous.js';
import { none, releasedUpTo } from './synchronous.js';
import { canStream, commitsIn, connectsBriefly, letterOf, lettersOf } from './wal.js';
import type { ModelStep, World } from './world.js';
import { reliable, possible } from './world.js';

/** Returns the events that the simulated PostgreSQL on this member, or its clients, can cause next. */
export function postgresSteps(world: World, state: State, id: MemberId): readonly ModelStep[] {
  const { postgres } = memberOf(state, id);
  switch (postgres.run) {
    case 'primary':
      return [
        ...commit(world, state, id),
        ...follow(state, id),
        ...release(world, state, id),
        ...state.members.flatMap((_, standby) => noticeLoss(state, id, standby)),
      ];
    case 'orphaned':
      return [...commit(world, state, id), ...release(world, state, id)];
    case 'standby':
      return postgres.upstream === nobody
        ? state.members.flatMap((_, primary) => connect(world, state, id, primary))
        : receive(state, id, postgres.upstream);
    case 'down':
    case 'stopping':
      return [];
  }
}

/** Simulates a commit. In the model, clients can write to any running primary, even if etcd names a different one. */
function commit({ bounds }: World, state: State, id: MemberId): readonly ModelStep[] {
  if (state.issued >= bounds.commits) return [];
  const { wal, waits, waiting } = memberOf(state, id).postgres;
  const [letter, own] = [letterOf(state.issued), 1 << state.issued];
  const issued = { ...state, issued: state.issued + 1 };
  const next = withPostgres(issued, id, { wal: wal + letter, ...(waits ? { waiting: waiting | own } : {}) });
  return waits
    ? [possible(`${nameOf(id)}: a client makes commit '${letter}', and waits for a standby`, next)]
    : [
        possible(
          `${nameOf(id)}: a client makes commit '${letter}', which PostgreSQL acknowledges without a standby`,
          {
            ...next,
            acknowledged: next.acknowledged | own,
          },
        ),
      ];
}

/**
 * Simulates a reload of synchronous_standby_names. The backends get the new value from the checkpointer, in one step.
 * Each walsender picks up the new value in a separate step.
 */
function follow(state: State, id: MemberId): readonly ModelStep[] {
  const { names, waits, waiting, senders } = memberOf(state, id).postgres;
  const steps: ModelStep[] = [];
  if (waits !== (names !== 0)) {
    const next = withPostgres(state, id, { waits: !waits, waiting: 0 });
    const woken = waiting === 0 ? '' : `, and acknowledge '${lettersOf(waiting)}'`;
    const what = `${nameOf(id)}: backends see synchronous_standby_names = ${namesText(names)}${woken}`;
    steps.push(reliable(what, { ...next, acknowledged: next.acknowledged | waiting }));
  }
  senders.forEach((sender, standby) => {
    if (sender === undefined || sender.names === names) return;
    const what = `${nameOf(id)}: the walsender for ${nameOf(standby)} sees synchronous_standby_names = ${namesText(names)}`;
    steps.push(reliable(what, withSender(state, id, standby, { ...sender, names })));
  });
  return steps;
}

/**
 * Acknowledges the commits that no longer have to wait for a standby. Each walsender uses its own copy of
 * synchronous_standby_names to decide which commits to release.
 */
function release({ rules }: World, state: State, id: MemberId): readonly ModelStep[] {
  const { postgres } = memberOf(state, id);
  const { waiting } = postgres;
  if (waiting === 0) return [];
  const end = releasedUpTo(rules, walsendersOf(postgres));
  const done = end === none ? 0 : commitsIn(postgres.wal, end) & waiting;
  if (done === 0) return [];
  const next = withPostgres(state, id, { waiting: waiting & ~done });
  const what = `${nameOf(id)}: PostgreSQL acknowledges '${lettersOf(done)}'`;
  return [reliable(what, { ...next, acknowledged: next.acknowledged | done })];
}

export function walsendersOf({ senders, oldSenders }: Postgres): readonly Walsender[] {
  const walsenders: Walsender[] = [];
  const add = (sender: Sender | undefined, standby: MemberId) => {
    if (sender !== undefined) walsenders.push({ ...sender, standby });
  };
  senders.forEach(add);
  oldSenders.forEach(add);
  return walsenders;
}

/**
 * Simulates the exit of a walsender whose standby has disconnected. The walsender does not notice the disconnect at
 * once, so its exit is a separate step.
 */
function noticeLoss(state: State, id: MemberId, standby: MemberId): readonly ModelStep[] {
  const { senders, oldSenders } = memberOf(state, id).postgres;
  if (oldSenders[standby] !== undefined) {
    const what = `${nameOf(id)}: the old walsender for ${nameOf(standby)} exits`;
    return [
      reliable(what, withPostgres(state, id, { oldSenders: replaced(oldSenders, standby, undefined) })),
    ];
  }
  if (senders[standby] === undefined || memberOf(state, standby).postgres.upstream === id) return [];
  const what = `${nameOf(id)}: the walsender for the disconnected standby ${nameOf(standby)} exits`;
  return [reliable(what, withSender(state, id, standby, undefined))];
}

/**
 * Connects the standby `id` to `primary`, if possible. In the model, a standby can connect to any member that runs
 * as a primary, even to an old primary.
 */
function connect({ rules }: World, state: State, id: MemberId, primary: MemberId): readonly ModelStep[] {
  const [own, its] = [memberOf(state, id).postgres, memberOf(state, primary).postgres];
  if (primary === id || its.run !== 'primary') return [];
  const last = its.senders[id];
  if (!canStream(own.wal, its.wal)) {
    if (last !== undefined || !connectsBriefly(own.wal, its.wal)) return [];
    const brief = { names: its.names, flushed: own.wal.length, diverged: true };
    const what = `${nameOf(id)}: the standby has diverged from ${nameOf(primary)}, but connects for a moment, and reports its WAL '${own.wal}'`;
    return [possible(what, withSender(state, primary, id, brief))];
  }
  // `last` is the walsender from this standby's previous connection. With replication slots (rule '3-slots'), the
  // standby cannot reconnect until that walsender has exited, because a slot accepts only one walsender.
  if (last !== undefined && (rules['3-slots'] || its.oldSenders[id] !== undefined)) return [];
  const connected = withPostgres(state, id, { upstream: primary });
  const withOldSender = withPostgres(connected, primary, { oldSenders: replaced(its.oldSenders, id, last) });
  const sender = { names: its.names, flushed: own.wal.length, diverged: false };
  const again = last === undefined ? '' : ', where an old walsender for this standby is still running';
  const what = `${nameOf(id)}: the standby streams from ${nameOf(primary)}${again}`;
  return [reliable(what, withSender(withOldSender, primary, id, sender))];
}

function receive(state: State, id: MemberId, primary: MemberId): readonly ModelStep[] {
  const [own, its] = [memberOf(state, id).postgres, memberOf(state, primary).postgres];
  const record = its.wal.charAt(own.wal.length);
  const sender = its.senders[id];
  if (record === '' || sender === undefined) return [];
  const next = withPostgres(state, id, { wal: own.wal + record });
  const what = `${nameOf(id)}: the standby flushes the WAL entry '${record}' from ${nameOf(primary)}`;
  return [reliable(what, withSender(next, primary, id, { ...sender, flushed: own.wal.length + 1 }))];
}

function withSender(state: State, id: MemberId, standby: MemberId, sender: Sender | undefined): State {
  const { senders } = memberOf(state, id).postgres;
  return withPostgres(state, id, { senders: replaced(senders, standby, sender) });
}

function replaced<T>(list: readonly T[], index: number, value: T): readonly T[] {
  return list[index] === value ? list : list.map((old, at) => (at === index ? value : old));
}

/** Returns the state after all PostgreSQL processes on this member have exited and their connections have closed. */
export function goneDown(state: State, id: MemberId): State {
  const { postgres, manager, frozen, agent } = memberOf(state, id);
  const nothing = postgres.senders.map(() => undefined);
  const none = {
    waits: false,
    waiting: 0,
    standbysAtCrash: 0,
    upstream: nobody,
    senders: nothing,
    oldSenders: nothing,
  };
  const silent = withMember(state, id, {
    postgres: { ...postgres, ...none, run: 'down' },
    manager: manager.session ? { ...manager, session: false } : manager,
    frozen: frozen && { ...frozen, session: false },
    agent: agent.session ? { ...agent, session: false } : agent,
  });
  return withoutStreams(silent, id);
}

function withoutStreams(state: State, primary: MemberId): State {
  let next = state;
  state.members.forEach(({ postgres }, id) => {
    if (postgres.upstream === primary) next = withPostgres(next, id, { upstream: nobody });
  });
  return next;
}
