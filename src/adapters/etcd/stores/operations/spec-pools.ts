import type { Log } from '../../../../domain/log.js';
import type { Values } from '../../../../domain/operations/spec.js';
import { unlessThrown } from '../../../../util/outcomes.js';
import type { Etcd } from '../../client/client.js';
import { isDenied } from '../../client/failure.js';
import type { KeyValue } from '../../client/kv.js';
import { follow, type ReadOptions } from '../../client/watch.js';
import { operationKeys } from '../keys.js';
import { clusterSpec } from './operation-records.js';

const key = operationKeys.spec;

/** Undefined if the spec is damaged, or has a newer format. The members report that. */
const poolsOf = (kv: KeyValue | undefined): Values | undefined =>
  kv === undefined ? {} : unlessThrown(() => clusterSpec.parse(kv.value, key).pools ?? {});

/** The pools in the spec, for a proxy. */
export class EtcdSpecPools {
  readonly #etcd: Etcd;
  readonly #options: ReadOptions & { readonly log: Log };

  constructor(etcd: Etcd, options: ReadOptions, log: Log) {
    this.#etcd = etcd;
    this.#options = { ...options, log };
  }

  async read(signal: AbortSignal): Promise<Values | 'denied' | undefined> {
    try {
      return poolsOf((await this.#etcd.read({ key }, signal, this.#options.getTimeout)).kvs[0]);
    } catch (error) {
      if (isDenied(error)) return 'denied';
      throw error;
    }
  }

  follow(onValues: (values: Values | undefined) => void, signal: AbortSignal): Promise<void> {
    return follow(
      this.#etcd,
      { ...this.#options, range: { key } },
      ({ kvs }) => onValues(poolsOf(kvs[0])),
      signal,
    );
  }
}
