import assert from 'node:assert/strict';
import type { Cluster } from './cluster.js';

const FILE = '/tmp/etcd-backup';
const restoreMs = 60_000;

/** A snapshot of etcd, compressed and in base64. */
export type EtcdBackup = string;

export async function backUpEtcd(cluster: Cluster, node: string): Promise<EtcdBackup> {
  const script = `ETCDCTL_API=3 etcdctl snapshot save ${FILE} >&2; gzip -c ${FILE} | base64 -w0; rm ${FILE}`;
  return cluster.output(node, 'sh', '-ec', script);
}

/** Restores the backup as an administrator would, with the old member names and the old --initial-cluster-token. */
export async function restoreEtcd(cluster: Cluster, backup: EtcdBackup): Promise<void> {
  await Promise.all(cluster.nodes.map((node) => cluster.service(node, 'stop', 'etcd')));
  const script = `base64 -d | gunzip >${FILE}
    . /etc/default/etcd
    rm -rf "$ETCD_DATA_DIR"/*
    ETCDCTL_API=3 etcdctl snapshot restore ${FILE} --data-dir ${FILE}.data --name "$ETCD_NAME" \
      --initial-cluster "$ETCD_INITIAL_CLUSTER" --initial-cluster-token "$ETCD_INITIAL_CLUSTER_TOKEN" \
      --initial-advertise-peer-urls "$ETCD_INITIAL_ADVERTISE_PEER_URLS"
    mv ${FILE}.data/* "$ETCD_DATA_DIR"
    chown -R etcd:etcd "$ETCD_DATA_DIR"
    rm -r ${FILE}*`;
  for (const node of cluster.nodes) {
    const options = { input: backup, timeoutMs: restoreMs };
    const { status, stderr } = await cluster.playground.exec(node, ['sh', '-ec', script], options);
    assert.equal(status, 0, `the backup could not be restored on ${node}: ${stderr}`);
  }
  await Promise.all(cluster.nodes.map((node) => cluster.service(node, 'start', 'etcd')));
}
