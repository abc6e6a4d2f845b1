import type { FindingKind } from '../domain/checks/finding-kinds.js';
import { under, type Finding } from '../domain/checks/finding.js';
import { circumstance } from '../domain/problems/judge/findings.js';
import type { Problem } from '../domain/problems/problem.js';
import { memberIn } from '../domain/operations/spec.js';
import { primariesOf, topologyOf, valueOf, type Facts } from './observe.js';
import { obstaclesOf } from './findings/manager.js';

/** A cluster manager in maintenance may go on showing a primary that has stopped, or that runs as a standby. */
const WITHOUT_PRIMARY: readonly FindingKind[] = ['no-primary', 'read-only', 'clients-held'];

/**
 * A primary that somebody restarts returns as a standby, and in maintenance nobody promotes one. So if the finding says
 * that there is no primary, its advice becomes the end of the maintenance.
 */
export function withEndOfMaintenance(found: Finding, facts: Facts): Finding {
  if (!WITHOUT_PRIMARY.includes(found.kind)) return found;
  if (facts.nodes.some(({ inspection }) => valueOf(inspection)?.postgres?.inRecovery === false)) return found;
  const others = (topologyOf(facts)?.members ?? []).filter(({ name }) => !primariesOf(facts).includes(name));
  const ends = [
    ...obstaclesOf(facts).filter(
      (one) => one.kind === 'maintenance' && !others.some(({ name }) => one.hosts.includes(name)),
    ),
    ...endsForSuccessors(facts),
  ];
  return ends.length === 0 ? found : under(circumstance('under-maintenance', [], { ends }), found);
}

/** The maintenance of single members matters only if no other member could be promoted. */
function endsForSuccessors(facts: Facts): readonly Problem[] {
  const reading = valueOf(facts.entitlement);
  if (reading?.kind !== 'record') return [];
  const spec = valueOf(facts.coordination)?.spec;
  const able = (topologyOf(facts)?.members ?? []).filter(
    ({ name, online }) => online && reading.record.entitled.has(name),
  );
  return able.every(({ name }) => memberIn(spec, name).maintenance)
    ? able.slice(0, 1).map(({ name }) => circumstance('under-member-maintenance', name, {}))
    : [];
}
