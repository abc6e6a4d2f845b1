import type { Etcd } from '../../adapters/etcd/client/client.js';
import { EtcdImportStore } from '../../adapters/etcd/stores/operations/import-store.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { ChildPauser } from '../../cli/switchover/pause-child.js';
import type { ConfigOf } from '../../config/options.js';
import type { Log } from '../../domain/log.js';
import { LocalImport } from '../../operations/import/local.js';
import { backupStoreOf, proxyRegistry } from '../parts.js';

export function localImport(
  config: ConfigOf<'supervise'>,
  etcd: Etcd,
  options: ServerOptions,
  log: Log,
): LocalImport {
  const store = new EtcdImportStore({
    etcd,
    masterKey: config['etcd-postgres-master-key'],
    member: options.member,
    secrets: backupStoreOf(etcd),
    registry: proxyRegistry(etcd, config, log),
  });
  return new LocalImport(options, store, () => new ChildPauser());
}
