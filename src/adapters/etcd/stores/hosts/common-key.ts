import { keyId } from '../../../../util/crypto/seal.js';
import type { Etcd } from '../../client/client.js';
import { memberKeys } from '../keys.js';
import { EtcdHostReports } from './host-reports.js';

export interface CommonKey {
  /** The newest key that every member has. */
  readonly key: Buffer | undefined;
  /** The members that lack this host's newest key. */
  readonly lacking: readonly string[];
}

/**
 * @param own the keys of this host, the newest first
 * @param reported the key whose id a member must report for one of `own`
 */
export async function commonKey(
  etcd: Etcd,
  own: readonly Buffer[],
  signal: AbortSignal,
  reported: (key: Buffer) => Buffer = (key) => key,
): Promise<CommonKey> {
  const [newest] = own;
  if (newest === undefined) return { key: undefined, lacking: [] };
  const prefix = memberKeys.members;
  const { kvs } = await etcd.read({ prefix, keysOnly: true }, signal);
  const reports = await new EtcdHostReports(etcd).list(signal);
  const without = (key: Buffer): readonly string[] =>
    kvs
      .map((kv) => kv.key.slice(prefix.length))
      .filter(
        (member) => !reports.some((one) => one.name === member && one.keys.includes(keyId(reported(key)))),
      );
  return { key: own.find((key) => without(key).length === 0), lacking: without(newest) };
}
