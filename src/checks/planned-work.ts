import { hostsOf } from '../domain/checks/causes.js';
import { rowOf } from '../domain/checks/finding-kinds.js';
import type { Finding } from '../domain/checks/finding.js';
import type { Coordination } from '../domain/cluster/coordination.js';
import { running, stuckOn, type Order } from '../domain/operations/operation.js';
import { holdsClients } from '../domain/operations/upgrade.js';
import { isSameName } from './absence.js';

/** The phases of a major upgrade in which clients are paused, and the members stop and start. */
const PAUSED_PHASES: readonly string[] = ['pause', 'convert', 'start', 'warm', 'resume'];

export function isUpgradePause({ operations }: Partial<Coordination>): boolean {
  const operation = running(operations);
  return (
    operation?.kind === 'upgrade' &&
    stuckOn(operation) === undefined &&
    PAUSED_PHASES.includes(operation.phase)
  );
}

/** Tells the findings that planned work explains. They stay in the status, but alert nobody. */
export function plannedIn(known: Partial<Coordination>): (found: Finding) => boolean {
  const { members = [], reports = [], spec, turn } = known;
  const operation = running(known.operations);
  const orders = operation === undefined || stuckOn(operation) !== undefined ? [] : operation.orders;
  const ordered = (...kinds: readonly Order['kind'][]): readonly string[] =>
    orders.flatMap(({ kind, member }) => (kinds.includes(kind) ? member : []));
  const away = [
    ...(spec?.members ?? []).flatMap(({ name, maintenance }) => (maintenance ? name : [])),
    ...ordered('restart', 'restart-services', 'rebuild'),
    // The order has been answered by then.
    ...(operation?.kind === 'rebuild' && operation.phase === 'start' && stuckOn(operation) === undefined
      ? [operation.spared]
      : []),
    // A new member copies the data. A standby that replays instead of streaming could do so for ever.
    ...reports.flatMap(({ name, state, progress, step }) =>
      (progress === undefined && step?.advances !== true) || state === 'standby' ? [] : name,
    ),
    ...(turn === undefined ? [] : [turn.host]),
  ];
  // The proxy of an application host may have the host's name with its domain.
  const appHost = members.some(({ name }) => name === turn?.host) ? undefined : turn?.host;
  const isAway = (host: string): boolean =>
    away.includes(host) || (appHost !== undefined && isSameName(appHost, host));
  const isPaused =
    isUpgradePause(known) || (operation && stuckOn(operation) === undefined && holdsClients(operation));
  const isOutage = ordered('halt', 'swap', 'convert', 'restart-primary').length > 0 || isPaused === true;
  const hasNoStandby = away.length > 0 && members.filter(({ name }) => !away.includes(name)).length < 2;
  return (found) => {
    if (rowOf(found.kind).planned !== true) return false;
    if (isOutage || (found.kind === 'no-sync-standby' && hasNoStandby)) return true;
    return found.hosts.length > 0 && hostsOf(found).every(isAway);
  };
}
