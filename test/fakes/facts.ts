import assert from 'node:assert/strict';
import type { NodeInspection } from '../../src/domain/checks/inspection.js';
import type { NodeFacts } from '../../src/checks/node-facts.js';
import type { Facts } from '../../src/checks/observe.js';
import type { SwitchoverContext } from '../../src/operations/switchover/context.js';
import { examine } from '../../src/operations/switchover/examine.js';
import { FakeCluster } from './switchover.js';

/**
 * Returns the facts that `pgcm failover` collects before a switchover, for a healthy fake cluster. pg01 is the primary,
 * pg02 is the synchronous standby, pg03 is another standby, and app01 is a proxy.
 */
export async function healthyFacts(
  cluster = new FakeCluster(),
): Promise<{ readonly facts: Facts; readonly options: SwitchoverContext['options'] }> {
  const context = cluster.context();
  await examine(context, new AbortController().signal);
  assert.ok(context.facts);
  return { facts: context.facts, options: context.options };
}

/** Returns a copy of `facts`. In the copy, `change` is applied to the `inspection` field of the node `name`. */
export function withInspection(
  facts: Facts,
  name: string,
  change: (found: NodeInspection) => NodeInspection,
): Facts {
  return withNode(facts, name, (node) =>
    node.inspection.kind === 'answer'
      ? { ...node, inspection: { kind: 'answer', value: change(node.inspection.value) } }
      : node,
  );
}

export function withNode(facts: Facts, name: string, change: (node: NodeFacts) => NodeFacts): Facts {
  return { ...facts, nodes: facts.nodes.map((node) => (node.name === name ? change(node) : node)) };
}
