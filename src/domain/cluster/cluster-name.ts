/**
 * Several clusters can share one etcd. The name of a cluster stands for a prefix of its keys. These prefixes lie outside
 * `/pgcm/`, because the cluster without a name deletes all keys there when its last host leaves.
 */
export const NAMED_CLUSTERS = '/pgcm-clusters/';

/** Every key begins with a slash, and no name has one. So the keys of `shop` and `shop2` do not overlap. */
export const CLUSTER_NAME = /^[a-z0-9][a-z0-9_-]{0,62}$/;

export function namespaceOf(cluster: string): string {
  return NAMED_CLUSTERS + cluster;
}

/** Undefined if the namespace is empty, or was chosen by hand. */
export function clusterIn(namespace: string): string | undefined {
  const name = namespace.slice(NAMED_CLUSTERS.length);
  return namespace.startsWith(NAMED_CLUSTERS) && CLUSTER_NAME.test(name) ? name : undefined;
}
