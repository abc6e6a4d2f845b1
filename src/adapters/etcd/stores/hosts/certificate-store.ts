import { z } from 'zod';
import { caPhases, type CaChange } from '../../../../domain/operations/upkeep.js';
import type { Etcd } from '../../client/client.js';
import { choice, id, list, object } from '../json-record.js';
import { careKeys } from '../keys.js';
import { changeRecord, putRecord, readRecord, type WriteGate } from '../put-record.js';
import { StoredRecord } from '../stored-record.js';

/** A DNS name, perhaps with a wildcard, or an IPv4 address. */
export const CERTIFICATE_NAME =
  /^(?=.{1,253}$)(\*\.)?[a-z0-9_]([a-z0-9_-]{0,62})(\.[a-z0-9_][a-z0-9_-]{0,62})*$/;
export const MOST_NAMES = 50;

const pem = (description: string): z.ZodString => z.string().max(20_000).meta({ description });

export const certificateNames = new StoredRecord<{ readonly names: readonly string[] }>(
  'list of names',
  16_384,
  object({
    names: list(
      z.union([z.string().regex(CERTIFICATE_NAME), z.ipv6()]),
      MOST_NAMES,
      'DNS names and IP addresses.',
    ),
  }),
);

export const caChange = new StoredRecord<CaChange>(
  'replacement of the CA',
  100_000,
  object({
    id: id('A random id.'),
    phase: choice(
      caPhases,
      'The hosts trust both CAs, get new certificates, and then trust only the new CA.',
    ),
    former: pem(
      'The certificate of the former CA. Empty at the end. After `pgcm cancel`, the two CAs have changed places.',
    ),
    next: pem('The certificate of the new CA.'),
    key: pem("The new CA's private key, encrypted with that of the former CA. Empty at the end."),
    bridge: pem('The new CA, signed by the former one. Empty if that was not possible.'),
    left_out: list(
      id(''),
      100,
      'The application hosts that were shut down at the beginning. May be omitted.',
    ).optional(),
    given_up: list(
      id(''),
      100,
      'The IDs of the lost hosts that `--force` has given up. May be omitted.',
    ).optional(),
  }),
);

export class EtcdCertificateStore {
  readonly #etcd: Etcd;

  constructor(etcd: Etcd) {
    this.#etcd = etcd;
  }

  /** Undefined if the cluster never had further names, or if etcd has lost them. */
  async names(signal: AbortSignal): Promise<readonly string[] | undefined> {
    return (await readRecord(this.#etcd, careKeys.names, certificateNames, signal))?.names;
  }

  setNames(names: readonly string[], signal: AbortSignal): Promise<void> {
    return putRecord(this.#etcd, careKeys.names, certificateNames, { names }, signal);
  }

  caChange(signal: AbortSignal): Promise<CaChange | undefined> {
    return readRecord(this.#etcd, careKeys.authority, caChange, signal);
  }

  /** Stores what `update` makes of the present record, unless that is undefined. */
  updateCaChange(
    update: (now: CaChange | undefined) => CaChange | undefined,
    signal: AbortSignal,
    gate?: WriteGate,
  ): Promise<void> {
    return changeRecord(this.#etcd, careKeys.authority, caChange, (read) => update(read()), signal, gate);
  }
}
