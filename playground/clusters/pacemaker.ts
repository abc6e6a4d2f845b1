import { lookTimeoutMs, offline, type ClusterKind, type ClusterView } from './kind.js';

/** Corosync and Pacemaker on the Postgres nodes, with pgcm beside them. */
export const pacemaker: ClusterKind = {
  apps: 1,
  fences: true,
  daemons: { supervise: ['postgres'], proxy: ['postgres', 'app'] },
  async look(playground, node) {
    const argv = ['crm_mon', '-1', '--output-as=xml'];
    const { stdout } = await playground.exec(node, argv, { timeoutMs: lookTimeoutMs });
    return { ...parseCrmMon(stdout), synchronous: true };
  },
  missing(view, nodes) {
    if (!view.quorum) return 'Corosync to reach quorum, and Pacemaker to elect a controller';
    const missing = offline(view, nodes);
    if (missing.length > 0) return `${missing.join(', ')} to come online in Pacemaker`;
    return view.primary === undefined ? 'Pacemaker to promote PostgreSQL on a node' : undefined;
  },
};

interface CrmMonView extends Omit<ClusterView, 'synchronous'> {
  /** The node whose Pacemaker makes the decisions (the "designated controller"). */
  readonly controller: string | undefined;
}

/** Parses the output of `crm_mon --output-as=xml`. For any other text, the result has no quorum and no nodes. */
export function parseCrmMon(xml: string): CrmMonView {
  const controller = /<current_dc [^>]*>/.exec(xml)?.[0] ?? '';
  const nodes = /<nodes>([\s\S]*?)<\/nodes>/.exec(xml)?.[1] ?? '';
  const online = [...nodes.matchAll(/<node [^>]*>/g)]
    .map(([tag]) => tag)
    .filter((tag) => attribute(tag, 'online') === 'true');
  // Skip resource tags without content (`<resource .../>`). They stand for stopped instances.
  const inRole = (...roles: readonly string[]): string[] =>
    [...xml.matchAll(/<resource ([^>]*[^/>])>([\s\S]*?)<\/resource>/g)]
      .filter(([, tag = '']) => roles.includes(attribute(tag, 'role') ?? ''))
      .flatMap(([, , body = '']) => attribute(/<node [^>]*>/.exec(body)?.[0] ?? '', 'name') ?? []);
  return {
    quorum: attribute(controller, 'with_quorum') === 'true',
    controller: attribute(controller, 'name'),
    online: online.flatMap((tag) => attribute(tag, 'name') ?? []),
    primary: inRole('Promoted', 'Master')[0],
    standbys: inRole('Unpromoted', 'Slave'),
    promotable: promotableNodes(/<node_attributes>([\s\S]*?)<\/node_attributes>/.exec(xml)?.[1] ?? ''),
  };
}

/**
 * The nodes with a positive promotion score. The resource agent sets this score with `crm_attribute -p`, and Pacemaker
 * stores it as the node attribute master-RESOURCE.
 */
function promotableNodes(attributes: string): string[] {
  return [...attributes.matchAll(/<node name="([^"]*)">([\s\S]*?)<\/node>/g)].flatMap(
    ([, name = '', own = '']) => {
      const score = /<attribute name="master-[^"]*" value="([^"]*)"/.exec(own)?.[1] ?? '';
      return score === 'INFINITY' || Number(score) > 0 ? [name] : [];
    },
  );
}

function attribute(tag: string, name: string): string | undefined {
  return new RegExp(`\\b${name}="([^"]*)"`).exec(tag)?.[1];
}
