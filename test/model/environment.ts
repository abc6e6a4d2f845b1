import { restored, written } from './etcd.js';
import { goneDown } from './postgres.js';
import type { EntitlementRecord, MemberId, Names, State } from './state.js';
import {
  bit,
  has,
  idle,
  memberOf,
  nameOf,
  namesText,
  nobody,
  ready,
  withMember,
  withPostgres,
} from './state.js';
import type { ModelStep, World } from './world.js';
import { reliable, possible } from './world.js';

/**
 * Returns the faults that can happen next in this state of the model. The list has no fault for a process that is
 * frozen or cut off from etcd. Such a process only takes its next step late. The model checker already covers late
 * steps, because it tries all steps in every order.
 */
export function environmentSteps(world: World, state: State): readonly ModelStep[] {
  return [
    ...(world.bounds.faults.restore ? restoreSteps(state) : []),
    ...state.late.map((record) =>
      possible(`etcd: a delayed write takes effect: ${recordText(record)}`, written(state, record)),
    ),
    ...state.members.flatMap((_, id) => memberFaults(world, state, id)),
  ];
}

function restoreSteps(state: State): readonly ModelStep[] {
  const { backup, record } = state;
  if (backup === undefined) {
    return state.distrust === 0
      ? [possible('etcd: a backup is made', { ...state, backup: { record, newer: 0 } })]
      : [];
  }
  return [possible(`etcd: the backup is restored: ${recordText(backup.record)}`, restored(state, backup))];
}

function memberFaults({ bounds }: World, state: State, id: MemberId): readonly ModelStep[] {
  const { postgres, lost } = memberOf(state, id);
  const { faults } = bounds;
  const name = nameOf(id);
  const steps: ModelStep[] = [];
  if (faults.crash && postgres.run !== 'down') {
    steps.push(possible(`${name}: all processes of PostgreSQL die`, goneDown(state, id)));
  }
  if (faults.orphans && postgres.run === 'primary') {
    const next = withPostgres(state, id, { run: 'orphaned', standbysAtCrash: standbysAtCrash(state, id) });
    steps.push(possible(`${name}: the postmaster is killed, but a backend keeps running`, next));
  }
  if (postgres.run === 'orphaned')
    steps.push(reliable(`${name}: the last backend ends`, goneDown(state, id)));
  if (faults.cut && postgres.upstream !== nobody) {
    const next = withPostgres(state, id, { upstream: nobody });
    steps.push(possible(`${name}: the replication connection to ${nameOf(postgres.upstream)} breaks`, next));
  }
  const losses = state.members.filter((member) => member.lost).length;
  if (!lost && losses < faults.losses) {
    const dead = { lost: true, manager: idle, frozen: undefined, agent: ready };
    steps.push(possible(`${name}: the machine is lost for ever`, withMember(goneDown(state, id), id, dead)));
  }
  return steps;
}

/**
 * Returns the standbys that stream from this primary and may be promoted. The result leaves out any standby that pgcm
 * has already begun to remove from the entitlement record. After the primary has crashed, the model checks that the
 * returned standbys may still be promoted.
 */
function standbysAtCrash(state: State, id: MemberId): Names {
  const { manager, frozen, agent } = memberOf(state, id);
  if (state.record.primary !== id || agent.stage !== 'ready') return 0;
  const plans = [manager, ...(frozen === undefined ? [] : [frozen])].filter(({ stage }) => stage !== 'idle');
  const kept = [...plans.map(({ wanted }) => wanted), ...state.late.map(({ entitled }) => entitled)];
  let names: Names = 0;
  state.members.forEach(({ postgres }, standby) => {
    const stays = has(state.record.entitled, standby) && kept.every((names) => has(names, standby));
    if (postgres.upstream === id && stays) names |= bit(standby);
  });
  return names;
}

export function recordText(record: EntitlementRecord): string {
  const { primary, timeline, claimant, claimed, entitled } = record;
  const claim = claimant === nobody ? '' : `; ${nameOf(claimant)} has claimed timeline ${claimed}`;
  return `primary ${nameOf(primary)} on timeline ${timeline}; members that may be promoted: ${namesText(entitled)}${claim}`;
}
