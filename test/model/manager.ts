import { asksInVain } from './etcd.js';
import type { Manager, MemberId, Sender, State } from './state.js';
import { barrier, bit, has, idle, memberOf, nameOf, namesText, withMember, withPostgres } from './state.js';
import { Supervise, namesFor } from './supervise.js';
import { timelineOf } from './wal.js';
import type { ModelStep, World } from './world.js';
import { reliable, possible } from './world.js';

/**
 * Simulates the replication manager: the part of `pgcm supervise` that chooses the synchronous standbys. The real
 * manager checks PostgreSQL, reads the entitlement record from etcd, and then updates the record. The model treats
 * these three actions as one event, so no other process can change the record between the read and the update. That is
 * realistic: if the record had changed, etcd would refuse the update. The model uses separate events only if the
 * manager changes a PostgreSQL setting between the actions.
 */
export function managerSteps(world: World, state: State, id: MemberId): readonly ModelStep[] {
  const { manager, frozen, postgres } = memberOf(state, id);
  const steps: ModelStep[] = [];
  if (manager.stage === 'idle') steps.push(...plans(world, state, id));
  else steps.push(...goOn(new Supervise(world, state, id, manager, 'manager')));
  if (frozen !== undefined) {
    steps.push(...goOn(new Supervise(world, state, id, frozen, 'frozen')));
    steps.push(
      reliable(`${nameOf(id)}: the old supervise is killed`, withMember(state, id, { frozen: undefined })),
    );
  } else if (world.bounds.faults.successor && manager.stage !== 'idle') {
    const next = withMember(state, id, { frozen: manager, manager: idle });
    steps.push(
      possible(
        `${nameOf(id)}: supervise freezes (stage: ${manager.stage}), and a new supervise starts`,
        next,
      ),
    );
  }
  if (!world.rules['6'] && postgres.run === 'primary' && postgres.names !== 0) {
    if (postgres.senders.every((sender) => sender === undefined)) {
      const what = `${nameOf(id)}: supervise sees no standby, cannot reach etcd, and sets synchronous_standby_names = {}`;
      steps.push(reliable(what, withPostgres(state, id, { names: 0 })));
    }
  }
  return steps;
}

/**
 * Returns the possible next steps of an idle manager. In each step, the manager checks PostgreSQL, takes an advisory
 * lock, reads the record and starts a change.
 */
function plans(world: World, state: State, id: MemberId): readonly ModelStep[] {
  const { rules } = world;
  const { postgres, manager } = memberOf(state, id);
  const { primary, timeline, entitled } = state.record;
  const looks = postgres.run === 'primary' || (!rules['5'] && postgres.run === 'orphaned' && manager.session);
  const own = primary === id && timeline === timelineOf(postgres.wal);
  if (!looks || (rules['2-own'] && !own) || (rules['17'] && has(state.distrust, id))) return [];
  if (asksInVain(world, state, id)) return [];
  const actor = new Supervise(
    world,
    locked(world, state, id),
    id,
    { ...idle, session: true, fresh: true },
    'manager',
  );
  const there = entitled | bit(id);
  const isTrusted = (sender: Sender | undefined) => !rules['3-sent'] || sender?.diverged !== true;
  const senders = postgres.senders.map((sender) => (isTrusted(sender) ? sender : undefined));
  const seen = postgres.run === 'primary' ? senders : [];
  const steps: ModelStep[] = [];
  state.members.forEach((_, standby) => {
    if (standby === id) return;
    if (has(there, standby) && seen[standby] === undefined) {
      steps.push(...actor.shrink(there & ~bit(standby), `finds that ${nameOf(standby)} is disconnected`));
    }
    if (has(there, standby) || seen[standby] === undefined) return;
    steps.push(...actor.grow(there | bit(standby)), ...actor.listFirst(standby));
    state.members.forEach((_unused, gone) => {
      if (gone === id || !has(there, gone) || seen[gone] !== undefined) return;
      steps.push(...actor.grow((there | bit(standby)) & ~bit(gone)));
    });
  });
  if (postgres.names !== namesFor(world, id, there)) {
    const unlisted = postgres.names & ~there & ~barrier;
    steps.push(
      ...(!rules['4-always'] && unlisted !== 0
        ? [actor.setNames(there, `does not find ${namesText(unlisted)} in the record`)]
        : actor.shrink(there, 'finds that synchronous_standby_names differs from the record')),
    );
  }
  return steps;
}

/**
 * Returns the state after the member's replication manager has taken the advisory lock that protects
 * synchronous_standby_names. If another session holds this lock, the manager terminates that session. If safety rule 2
 * is switched off (see rules.ts), there is no lock.
 */
function locked({ rules }: World, state: State, id: MemberId): State {
  if (!rules['2']) return state;
  const { frozen, agent } = memberOf(state, id);
  return withMember(state, id, {
    frozen: frozen && useful({ ...frozen, session: false }),
    agent: { ...agent, session: false },
  });
}

/**
 * Decides whether the model must keep the replication manager of a frozen supervise process. This manager has lost its
 * PostgreSQL session, so it can no longer change PostgreSQL. But it can still write to etcd when the process resumes.
 * So the model keeps the manager only if it is about to write the entitlement record (stage 'proven').
 */
function useful(manager: Manager): Manager | undefined {
  return manager.stage === 'proven' ? manager : undefined;
}

function goOn(actor: Supervise): readonly ModelStep[] {
  switch (actor.manager.stage) {
    case 'idle':
      return [];
    case 'listed':
      return [...actor.proveListed(), actor.giveUp('gives up adding a standby')];
    case 'closing':
      return [...actor.close(), actor.giveUp('gives up adding a standby')];
    case 'altered':
      return [...actor.prove(), actor.giveUp('gives up adding a standby')];
    case 'proven':
      return [...actor.entitle(), actor.giveUp('gives up adding a standby')];
    case 'recorded':
      return actor.maySet()
        ? [...actor.follow(), actor.giveUp('gives up its change of synchronous_standby_names')]
        : [actor.giveUp('gives up, because it has lost its connection to PostgreSQL')];
    case 'unrecorded':
      return [...actor.record(actor.manager.wanted, 'has changed the settings'), actor.giveUp('dies')];
    case 'rollback':
      return [actor.settleByReading()];
  }
}
