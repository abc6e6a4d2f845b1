import { isDeepStrictEqual } from 'node:util';
import { z } from 'zod';
import type { BackupStore } from '../../../../domain/backup/backup.js';
import type { ProxyState } from '../../../../domain/cluster/switchover.js';
import { PgcmError } from '../../../../domain/errors.js';
import { silentLog } from '../../../../domain/log.js';
import { detourOf, isImporting } from '../../../../domain/operations/import.js';
import type { ImportAccess, ImportState } from '../../../../domain/operations/import.js';
import type { ImportStore } from '../../../../domain/operations/import-store.js';
import { unfinished, type Operation, type OperationOf } from '../../../../domain/operations/operation.js';
import type { ProxyRegistry } from '../../../../domain/stores.js';
import type { Etcd } from '../../client/client.js';
import type { Compare, KeyOperation } from '../../client/kv.js';
import { coordinationIn } from '../cluster/coordination-store.js';
import { entitlement } from '../cluster/entitlement-store.js';
import { importKeys, keys, operationKeys } from '../keys.js';
import { changeRecord, readRecord } from '../put-record.js';
import { importRecord, importSource } from './import-records.js';
import { jobGate } from './job-gate.js';
import { operationRecord } from './operation-records.js';
import { results } from '../../../../domain/operations/progress.js';

const storedAccess = z.object({
  source: importSource,
  password: z.string(),
  databases: z.array(z.string()),
  hashes: z.array(z.tuple([z.string(), z.string()])),
  obstacles: z.array(z.string()),
  rejected: z.array(z.string()).default([]),
});

type Secrets = Pick<BackupStore, 'repository' | 'putRepository'>;

export function putAccess(
  secrets: Secrets,
  id: string,
  access: ImportAccess,
  signal: AbortSignal,
): Promise<void> {
  // The options of a repository are short.
  const parts = JSON.stringify(access).match(/.{1,1000}/gs) ?? [];
  return secrets.putRepository({ id, options: Object.fromEntries(parts.entries()), authority: '' }, signal);
}

/** See `ImportStore.forgetAccess`. */
export async function forgetAccess(etcd: Etcd, signal: AbortSignal): Promise<void> {
  const { kvs } = await etcd.read({ prefix: keys.repositories + importKeys.access, keysOnly: true }, signal);
  const { imported, operations } = coordinationIn(
    (await etcd.getPrefix(keys.coordination, signal)).kvs,
    silentLog,
  );
  const open = unfinished(operations);
  if (open.some(({ kind }) => kind === 'unknown')) return;
  const needed = [
    isImporting(imported) && imported?.access,
    ...open.map(
      (one) => one.kind === 'import' && !results.some((result) => result === one.phase) && one.target,
    ),
  ];
  const then = kvs
    .filter(({ key }) => !needed.includes(key.slice(keys.repositories.length)))
    .map(({ key }) => ({ delete: key }));
  if (then.length > 0) await etcd.repeatableTxn({ compare: [], then }, signal);
}

interface StoreParts {
  readonly etcd: Etcd;
  readonly masterKey: string;
  readonly member: string;
  readonly secrets: Secrets;
  readonly registry: Pick<ProxyRegistry, 'list'>;
}

export class EtcdImportStore implements ImportStore {
  readonly #parts: StoreParts;

  constructor(parts: StoreParts) {
    this.#parts = parts;
  }

  read(signal: AbortSignal): Promise<ImportState | undefined> {
    return readRecord(this.#parts.etcd, importKeys.state, importRecord, signal);
  }

  async change(change: Partial<ImportState>, signal: AbortSignal): ReturnType<ImportStore['change']> {
    const { etcd, masterKey } = this.#parts;
    const key = importKeys.state;
    for (;;) {
      const [{ kv }, { kv: route }, asPrimary] = await Promise.all([
        etcd.get(key, signal),
        etcd.get(masterKey, signal),
        this.#asPrimary(signal),
      ]);
      if (route === undefined) throw new PgcmError('no-primary', 'etcd has no address of the primary');
      const before = kv && importRecord.parse(kv.value, key);
      // The schema refuses a first record that is not complete.
      const state = { ...before, ...change } as ImportState;
      const compare: Compare[] = [{ key, modRevision: kv?.modRevision ?? 0n }, ...asPrimary];
      const then: KeyOperation[] = [{ put: key, value: importRecord.stored(state, kv) }];
      if (state.id !== before?.id) compare.push(...(await jobGate(this.#parts, { kind: 'import' })(signal)));
      const reroutes = before !== undefined && !isDeepStrictEqual(detourOf(before), detourOf(state));
      if (reroutes) {
        compare.push({ key: masterKey, modRevision: route.modRevision });
        then.push({ put: masterKey, value: route.value });
      }
      const { succeeded, revision } = await etcd.repeatableTxn({ compare, then }, signal);
      if (succeeded) return { state, route: reroutes ? revision : route.modRevision };
    }
  }

  tell(
    id: string,
    change: (operation: OperationOf<'import'>) => Partial<OperationOf<'import'>>,
    signal: AbortSignal,
  ): Promise<void> {
    const changed = (read: () => Operation | undefined): Operation | undefined => {
      const found = read();
      return found?.kind !== 'import' || found.outcome !== undefined
        ? undefined
        : { ...found, ...change(found) };
    };
    const key = operationKeys.operations + id;
    return changeRecord(this.#parts.etcd, key, operationRecord, changed, signal, (on) => this.#asPrimary(on));
  }

  async access(id: string, signal: AbortSignal): Promise<ImportAccess> {
    const { options } = await this.#parts.secrets.repository(id, signal);
    return storedAccess.parse(JSON.parse(Object.values(options).join('')));
  }

  forgetAccess(signal: AbortSignal): Promise<void> {
    return forgetAccess(this.#parts.etcd, signal);
  }

  async proxies(signal: AbortSignal): Promise<readonly ProxyState[]> {
    return (await this.#parts.registry.list(signal)).proxies;
  }

  async #asPrimary(signal: AbortSignal): Promise<readonly Compare[]> {
    const { etcd, member } = this.#parts;
    const key = keys.entitlement;
    const { kv } = await etcd.get(key, signal);
    const record = kv && entitlement.parse(kv.value, key);
    if (kv === undefined || record?.primary !== member || record.claim !== undefined)
      throw new PgcmError('conflict', `${member} is no longer the primary`);
    return [{ key, modRevision: kv.modRevision }];
  }
}
