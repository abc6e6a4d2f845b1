import { findings } from '../../../domain/problems/catalogue.js';
import type { ForeignText } from '../../../domain/problems/problem.js';
import { LOCK_FILE } from '../agent.js';
import type { CibConstraint } from '../cib.js';
import type { PlannedAction } from '../plan.js';

type Resource = { readonly resource: string };
type Constraint = Resource & { readonly id: string; readonly role: string | undefined };
type Target = { readonly target: string };
type Failure = Record<'primitive' | 'exit', string> &
  Record<'task' | 'at' | 'status' | 'lockFile', string | undefined>;

const FIX = 'find and fix the cause, then run: crm_resource --cleanup';

/** Why Pacemaker runs no resources on a node. 0.6.0 finds the node by the words "NODE is". */
// prettier-ignore
const absences = {
  offline: { how: 'offline', back: (node: string) => `start ${node}, or run there: systemctl start corosync pacemaker` },
  standby: { how: 'in standby mode', back: (node: string) => `run: crm_standby --node ${node} --delete` },
  'standby-onfail': { how: 'in standby mode, because an action failed on this node', back: (node: string) => `${FIX} --node ${node}` },
};

export type NodeAbsence = keyof typeof absences;

const constraint = ({ id, resource, role }: Constraint, verb: string, where: string): [string, string] => [
  `the constraint ${id} ${verb} ${resource} ${role === undefined ? '' : `(role ${role}) `}${where}`,
  `if you no longer need this constraint, run: cibadmin --delete --xml-text '<rsc_location id="${id}"/>'${id.startsWith('cli-') ? ` (to remove all constraints that crm_resource has made, run: crm_resource --resource ${resource} --clear)` : ''}`,
];

const blocked = (target: string): string =>
  `Pacemaker would not move the primary to ${target}, or not keep it there`;

function describeConstraint({ kind, id, resources }: CibConstraint): string {
  const ids = [...new Set(resources.map((one) => one.id))].join(', ');
  return `the ${kind} constraint ${id}${ids && ` (of ${ids})`}`;
}

const describeAction = ({ action, resource, from, node }: PlannedAction): string =>
  action === 'move' ? `move ${resource} from ${from ?? '?'} to ${node}` : `${action} ${resource} on ${node}`;

// prettier-ignore
export const pacemakerFinding = findings({
  'unsupported-agent': { 'pacemaker-agent-paf': ({ agent }: { agent: string }) => [`PostgreSQL is run by the resource agent ${agent} (PAF), which pgcm does not support`, 'use ocf:pgcm:postgresql or ocf:heartbeat:pgsql, or move the primary as the documentation of PAF describes'] },
  maintenance: {
    'pacemaker-maintenance': () => ['the cluster is in maintenance mode: Pacemaker does not start, stop or move anything', 'run: crm_attribute --name maintenance-mode --delete'],
    'pacemaker-unmanaged': ({ resource }: Resource) => [`${resource} is unmanaged: Pacemaker does not move it`, `run: crm_resource --resource ${resource} --meta --set-parameter is-managed --parameter-value true`],
    'pacemaker-stops-all': () => ['stop-all-resources is set: Pacemaker stops all resources, including PostgreSQL', 'run: crm_attribute --name stop-all-resources --delete'],
    'pacemaker-node-maintenance': (_: undefined, node) => [`${node} is in maintenance mode`, `run: crm_attribute --node ${node} --name maintenance --delete`],
    'pacemaker-node-leaving': ({ cause }: { cause: NodeAbsence }, node) => [`${node} is ${absences[cause].how}, but PostgreSQL still runs there`, `wait until Pacemaker has stopped it, or ${absences[cause].back(node)}`],
  },
  'standby-down': {
    'pacemaker-node-away': ({ causes, hasLockFile }: { causes: readonly NodeAbsence[]; hasLockFile: boolean }, node) => [
      `${node} is ${causes.map((one) => absences[one].how).join(' and ')}: Pacemaker runs no resources on this node`,
      causes.map((one) => absences[one].back(node)).join('; then ') + (hasLockFile ? `. If it left as the primary, ${LOCK_FILE} keeps PostgreSQL down: see "With the stock agent" in docs/pacemaker.md` : ''),
    ],
  },
  'unclean-node': { 'pacemaker-node-unclean': (_: undefined, node) => [`${node} is unclean: PostgreSQL might still be running there until the node is fenced`, `wait until Pacemaker has fenced the node; if fencing fails, switch the host off, and then run: stonith_admin --confirm ${node}`] },
  'failed-action': {
    'pacemaker-action-failed': ({ task, primitive, at, exit, status, reason, resource, lockFile }: Failure & Resource & { reason: ForeignText | undefined }, node) => [
      `${task ?? 'an action'} of ${primitive} failed on ${node}${at ? ` at ${at}` : ''}: ${exit}${status ? ` (${status})` : ''}${reason ? `: ${reason.text}` : ''}`,
      `${FIX} --resource ${resource} --node ${node}${lockFile ? ` (the old primary cannot start while the file ${lockFile} exists; if its data have not diverged from the new primary, delete this file before the cleanup)` : ''}`,
    ],
    'pacemaker-instance-blocked': ({ primitive, resource }: Resource & { primitive: string }, nodes) => [`${primitive} is blocked on ${nodes || 'no node'}: an action failed, and Pacemaker waits for an administrator`, `${FIX} --resource ${resource}`],
  },
  'pending-action': {
    'pacemaker-busy': ({ state, pending }: { state: string; pending: readonly string[] }) => [`Pacemaker is busy: its controller is in state ${state}${pending.length > 0 ? ` (pending actions: ${pending.join(', ')})` : ''}`, 'wait until Pacemaker is idle: run crm_resource --wait --timeout 60s'],
    'pacemaker-node-joining': (_: undefined, node) => [`${node} is joining the cluster`, 'wait until the node has joined'],
  },
  ban: { 'pacemaker-ban': (found: Constraint, node) => constraint(found, 'bans', `from ${node || 'some nodes'}`) },
  preference: { 'pacemaker-preference': (found: Constraint, node) => constraint(found, 'binds', `to ${node || 'some nodes'}`) },
  'move-blocked': {
    'pacemaker-refuses-move': ({ target }: Target) => [blocked(target), 'to see the scores of the nodes, run: crm_simulate --live-check --show-scores'],
    'pacemaker-constraints-block': ({ target, causes }: Target & { causes: readonly CibConstraint[] }) => [`${blocked(target)}, because of ${causes.map(describeConstraint).join(' and ')}`, `check that these resources are managed and may run on ${target}, and have no failure there, and no preference or stickiness against the move: crm_simulate --live-check --show-scores --show-failcounts`],
  },
  'moves-along': {
    'pacemaker-may-move-back': ({ target }: Target) => [`after the switchover, Pacemaker may move the primary away from ${target} again, without a pause, because the constraints prefer another node. To list them, run: cibadmin --query --scope constraints`],
    'pacemaker-moves-along': ({ actions }: { actions: readonly PlannedAction[] }) => [`with the primary, Pacemaker will ${actions.map(describeAction).join(', ')}`],
  },
});
