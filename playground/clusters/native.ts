import { lookTimeoutMs, offline, parseObject, type ClusterKind, type ClusterView } from './kind.js';

/**
 * `reports` is the etcd key prefix under which each member publishes its state. `record` is the key of the entitlement
 * record, which lists the members that may be promoted.
 */
const [reports, record] = ['/pgcm/cluster/reports/', '/pgcm/entitlement'];
const base64 = (text: string): string => Buffer.from(text).toString('base64');
/** To read all keys with the prefix `x/`, ask etcd for the range from `x/` to `x0`. In ASCII, `0` follows `/`. */
const ranges = [
  { key: base64(reports), range_end: base64(reports.replace(/\/$/, '0')) },
  { key: base64(record) },
];
const question = JSON.stringify({ success: ranges.map((range) => ({ request_range: range })) });

/** A native cluster: `pgcm supervise` runs PostgreSQL on the Postgres nodes. */
export const native: ClusterKind = {
  apps: 1,
  fences: false,
  daemons: { supervise: ['postgres'], proxy: ['postgres', 'app'] },
  /**
   * Reads the state directly from etcd. Running `pgcm status` instead would use much more CPU time, and tests call
   * look() often.
   */
  async look(playground, node) {
    const url = `http://${node}:2379/v3/kv/txn`;
    const argv = ['curl', '--silent', '--max-time', '5', '--data', question, url];
    const { stdout } = await playground.exec(node, argv, { timeoutMs: lookTimeoutMs });
    return readNative(stdout);
  },
  /** Returns the text that completes the message "waiting for ...", or undefined if the cluster is ready. */
  missing(view, nodes) {
    if (!view.quorum) return 'pgcm and etcd to start';
    if (view.primary === undefined) return 'pgcm to publish a primary';
    const missing = offline(view, nodes);
    return missing.length > 0 ? `PostgreSQL to start on ${missing.join(', ')}` : undefined;
  },
};

interface EtcdAnswer {
  readonly responses?: readonly { readonly response_range: { readonly kvs?: readonly KeyValue[] } }[];
}

interface KeyValue {
  readonly value: string;
}

interface Report {
  readonly name: string;
  readonly state: string;
}

interface EntitlementRecord {
  readonly primary: string;
  readonly entitled: Readonly<Record<string, string>>;
}

/** Parses etcd's answer to `question`. An invalid answer is treated as a cluster with no quorum and no nodes. */
export function readNative(text: string): ClusterView {
  const [reported = [], [entitlement] = []] = (
    (parseObject(text) as EtcdAnswer | undefined)?.responses ?? []
  ).map(({ response_range: { kvs = [] } }) =>
    kvs.map(({ value }): unknown => JSON.parse(Buffer.from(value, 'base64').toString())),
  );
  const members = reported as readonly Report[];
  const { primary, entitled = {} } = (entitlement ?? {}) as Partial<EntitlementRecord>;
  const named = (...states: readonly string[]): string[] =>
    members.filter(({ state }) => states.includes(state)).map(({ name }) => name);
  return {
    quorum: members.length > 0,
    online: named('primary', 'standby'),
    primary: named('primary').find((name) => name === primary),
    standbys: named('standby'),
    promotable: Object.keys(entitled),
    synchronous: true,
  };
}
