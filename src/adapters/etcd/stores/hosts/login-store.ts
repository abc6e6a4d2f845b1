import { z } from 'zod';
import {
  HOST_ROLE,
  MOST_SERVED,
  type HostLists,
  type HostLogin,
  type HostLogins,
} from '../../../../domain/cluster/host-logins.js';
import { PgcmError } from '../../../../domain/errors.js';
import type { Log } from '../../../../domain/log.js';
import type { Etcd } from '../../client/client.js';
import type { KeyValue } from '../../client/kv.js';
import { follow, type ReadOptions } from '../../client/watch.js';
import { announceAccessChange } from '../cluster/recovery-records.js';
import { choice, id, object, RecordReader, text } from '../json-record.js';
import { loginKeys } from '../keys.js';
import { changeRecord, readRecord } from '../put-record.js';
import { StoredRecord } from '../stored-record.js';

/** A host chooses its hash. PostgreSQL computes as many rounds as it names, so that number is fixed. */
export const scramHashText = z.string().regex(/^SCRAM-SHA-256\$4096:[\w+/]{22}==\$[\w+/]{43}=:[\w+/]{43}=$/);

export const hostLogin = new StoredRecord<HostLogin>(
  'login of a host',
  32_768,
  object({
    kind: choice(['database', 'app'], 'Whether the host is a database host or an application host.'),
    identity: id("The common name of an application host's certificate, or the name of a database host."),
    role: z.string().regex(HOST_ROLE).meta({ description: "The host's own role in PostgreSQL." }),
    serves: z.array(z.string().max(63)).max(MOST_SERVED).readonly().meta({
      description: 'The roles that its PgBouncers serve. `*` stands for all that are not privileged.',
    }),
    hash: scramHashText
      .meta({ description: "The hash of the role's password. Without it, the role does not exist." })
      .optional(),
    state: choice(['shared', 'own', 'left'], '`shared` while the host may still log in as `pgcm_proxy`.'),
    address: text(
      64,
      'Where the primary has last seen its proxy, if a database is limited to networks.',
    ).optional(),
  }),
);

export const inheritedLists = new StoredRecord<{ readonly hosts: HostLists }>(
  'lists of the old hosts',
  1_000_000,
  object({
    hosts: z
      .array(
        object({
          host: text(36, "The host's name, as in the name of its role."),
          serves: z.array(z.string().max(63)).max(MOST_SERVED).readonly().meta({
            description: 'The roles that it has served, without privileged ones.',
          }),
        }),
      )
      .readonly()
      .meta({ description: 'The hosts of the old cluster.' }),
  }),
);

type Owner = Pick<HostLogin, 'kind' | 'identity'>;

const idOf = ({ kind, identity }: Owner): string => `${kind}/${identity}`;

/** Stores the role of each host. Each change is announced, so that the members save it for `pgcm recover`. */
export class EtcdLoginStore {
  readonly #etcd: Etcd;
  readonly #reader = new RecordReader(hostLogin, loginKeys.hosts, idOf);

  constructor(etcd: Etcd) {
    this.#etcd = etcd;
  }

  /** @throws PgcmError `invalid-answer` if a record is unreadable */
  async read(signal: AbortSignal): Promise<HostLogins> {
    return this.#parse((await this.#etcd.getPrefix(loginKeys.all, signal)).kvs);
  }

  /** Calls `onChange` immediately and after every change. Its argument returns or throws what `read` would. */
  async follow(
    onChange: (read: () => HostLogins) => void,
    options: ReadOptions & { readonly log: Log },
    signal: AbortSignal,
  ): Promise<void> {
    const range = { prefix: loginKeys.all };
    await follow(this.#etcd, { ...options, range }, ({ kvs }) => onChange(() => this.#parse(kvs)), signal);
  }

  get(host: Owner, signal: AbortSignal): Promise<HostLogin | undefined> {
    return readRecord(this.#etcd, loginKeys.hosts + idOf(host), hostLogin, signal);
  }

  /** Stores nothing if `change` returns undefined. */
  async change(
    host: Owner,
    change: (known: HostLogin | undefined) => HostLogin | undefined,
    signal: AbortSignal,
  ): Promise<void> {
    await changeRecord(this.#etcd, loginKeys.hosts + idOf(host), hostLogin, (read) => change(read()), signal);
    await announceAccessChange(this.#etcd, signal);
  }

  async remove(host: Owner, signal: AbortSignal): Promise<void> {
    await this.#etcd.repeatableTxn({ compare: [], then: [{ delete: loginKeys.hosts + idOf(host) }] }, signal);
    await announceAccessChange(this.#etcd, signal);
  }

  async inherited(signal: AbortSignal): Promise<HostLists | undefined> {
    return (await readRecord(this.#etcd, loginKeys.inherited, inheritedLists, signal))?.hosts;
  }

  /** Only before the cluster exists. */
  async inherit(hosts: HostLists, signal: AbortSignal): Promise<void> {
    await changeRecord(this.#etcd, loginKeys.inherited, inheritedLists, () => ({ hosts }), signal);
  }

  async isSharedClosed(signal: AbortSignal): Promise<boolean> {
    return (await this.#etcd.get(loginKeys.sharedClosed, signal)).kv !== undefined;
  }

  async closeShared(signal: AbortSignal): Promise<void> {
    const then = [{ put: loginKeys.sharedClosed, value: '{}' }];
    await this.#etcd.repeatableTxn({ compare: [], then }, signal);
    await announceAccessChange(this.#etcd, signal);
  }

  #parse(kvs: readonly KeyValue[]): HostLogins {
    const { values, problems } = this.#reader.read(kvs);
    // To skip a record would drop the role of its host.
    if (problems.length > 0) throw new PgcmError('invalid-answer', problems.join('; '));
    return { hosts: values, isSharedClosed: kvs.some(({ key }) => key === loginKeys.sharedClosed) };
  }
}
