import { z } from 'zod';
import { parseAddress } from '../../domain/address.js';
import type {
  Coordination,
  CoordinationStore,
  ListedMember,
  MemberReport,
  MoveRequest,
} from '../../domain/coordination.js';
import { MEMBER_NAME } from '../../domain/entitlement.js';
import { PgcmError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Registration } from '../../domain/stores.js';
import type { Milliseconds } from '../../domain/time.js';
import { formatPosition, parsePosition } from '../../domain/wal-position.js';
import { LogOnce } from '../../util/log-once.js';
import type { Etcd } from '../client/client.js';
import type { KeyValue } from '../client/kv.js';
import { LeasedRegistration } from '../client/registration.js';
import { follow, type ReadOptions } from '../client/watch.js';
import { count, flag, id, JsonRecord, object, RecordReader, shorten, sparse, text } from './json-record.js';
import { keys, movesPrefix } from './keys.js';

const name = (description: string): z.ZodString => z.string().regex(MEMBER_NAME).meta({ description });

export const listedMember = new JsonRecord<ListedMember>(
  'entry',
  4_096,
  object({
    name: name('The name of the member.'),
    host: id('A random ID of the host. pgcm uses it to detect two hosts with the same member name.'),
    address: z
      .codec(z.string(), z.custom<ListedMember['address']>(), { decode: parseAddress, encode: String })
      .meta({ description: 'The IP address of the host.' }),
    port: count('The port of PostgreSQL.'),
    api: text(300, 'The failover API of the member, as HOST:PORT.'),
  }),
);

/** Version 0.1.0 ignores larger reports, so this limit cannot be raised. */
const MAX_REPORT_BYTES = 4_096;

export const memberReport = new JsonRecord<MemberReport>(
  'report',
  MAX_REPORT_BYTES,
  sparse(
    object({
      name: name('The name of the member.'),
      state: text(64, 'The state of PostgreSQL on the member.'),
      primary_of: count(
        'If the member is a primary, this field is its timeline. The field is 0 if the member is not a primary, or if its disk hangs.',
      ),
      streams: flag('Whether the member is a standby that receives WAL.'),
      record: count('The timeline in the newest entitlement record that the member has seen.'),
      position: z
        .codec(z.string(), z.bigint(), {
          decode: (value) => parsePosition(value) ?? 0n,
          encode: formatPosition,
        })
        .meta({
          description:
            'The WAL position of the standby when it last lost contact with the primary, or 0/0 if unknown.',
        }),
      asks: count(
        'A member that cannot reach the primary asks through etcd whether the primary is alive. Such a question is a liveness check. This field is the sequence number of the last check that the member has sent, or 0 if it has sent none.',
      ),
      answers: count(
        'The sequence number of the last liveness check that the member has answered. Only the primary answers these checks.',
      ),
      doing: text(1_000, 'What the member is doing or waiting for.'),
      build: text(
        100,
        'The build of pgcm on the member, as `pgcm version` shows it. Version 0.1.0 omits this field.',
      ).optional(),
      unfit: text(
        1_000,
        'Why the member could not take over as the primary now. Omitted if it could.',
      ).optional(),
      problem: text(
        1_000,
        'Why PostgreSQL on the member died or does not start, in the words of PostgreSQL. Omitted if there is no such problem.',
      ).optional(),
    }),
    'build',
    'unfit',
    'problem',
  ),
);

/** Serialises a report. Shortens its texts if necessary, because one character can take several bytes in JSON. */
export function serialiseReport(report: MemberReport): string {
  for (let max = 1_000; ; max = Math.floor(max * 0.8)) {
    const { doing, unfit, problem } = report;
    const value = memberReport.serialise({
      ...report,
      doing: shorten(doing, max),
      unfit: unfit && shorten(unfit, max),
      problem: problem && shorten(problem, max),
    });
    if (Buffer.byteLength(value) <= MAX_REPORT_BYTES || max < 100) return value;
  }
}

export const moveRequest = new JsonRecord<MoveRequest>(
  'switchover request',
  4_096,
  object({
    id: id('The id of the switchover.'),
    from: name('The primary at the time of the request.'),
    timeline: count('The timeline of that primary.'),
    to: name('The member that should become the primary.'),
  }),
);

const folder = {
  members: `${keys.coordination}members/`,
  reports: `${keys.coordination}reports/`,
  moves: movesPrefix,
  maintenance: `${keys.coordination}maintenance`,
} as const;

/** How long etcd keeps the last status report of a dead member. This time does not delay a failover. */
const REPORT_TTL: Milliseconds = 10_000;

export class EtcdCoordinationStore implements CoordinationStore {
  readonly #etcd: Etcd;
  readonly #options: ReadOptions;
  readonly #log: Log;

  constructor(etcd: Etcd, options: ReadOptions, log: Log) {
    this.#etcd = etcd;
    this.#options = options;
    this.#log = log;
  }

  async read(signal: AbortSignal): Promise<Coordination> {
    const range = { prefix: keys.coordination };
    const { kvs } = await this.#etcd.read(range, signal, this.#options.getTimeout);
    return new Reader(this.#log).read(kvs);
  }

  async follow(onCoordination: (coordination: Coordination) => void, signal: AbortSignal): Promise<void> {
    const reader = new Reader(this.#log);
    const options = { ...this.#options, range: { prefix: keys.coordination }, log: this.#log };
    await follow(this.#etcd, options, ({ kvs }) => onCoordination(reader.read(kvs)), signal);
  }

  async list(member: ListedMember, signal: AbortSignal): Promise<void> {
    const key = folder.members + member.name;
    const value = listedMember.serialise(member);
    for (;;) {
      const { kv } = await this.#etcd.get(key, signal);
      const known = kv && listedMember.parse(kv.value, key);
      if (known !== undefined && known.host !== member.host) {
        throw new PgcmError(
          'conflict',
          `the cluster already has a member named ${member.name}, at ${known.address}. Change member-name on ` +
            'one of the two hosts. If this host replaces the old host, keep the name and delete the old entry instead: ' +
            `etcdctl del ${key}`,
        );
      }
      if (kv?.value.toString() === value) return;
      const compare = [{ key, modRevision: kv?.modRevision ?? 0n }];
      if ((await this.#etcd.repeatableTxn({ compare, then: [{ put: key, value }] }, signal)).succeeded)
        return;
    }
  }

  async unlist(member: string, signal: AbortSignal): Promise<boolean> {
    return (await this.#delete([folder.members + member], signal)).length > 0;
  }

  async requestMove(move: MoveRequest, signal: AbortSignal): Promise<void> {
    const put = { put: folder.moves + move.id, value: moveRequest.serialise(move) };
    await this.#etcd.repeatableTxn({ compare: [], then: [put] }, signal);
  }

  async withdrawMoves(switchover: string | undefined, signal: AbortSignal): Promise<readonly string[]> {
    const { kvs } = await this.#etcd.getPrefix(folder.moves, signal);
    const all = kvs.map(({ key }) => key);
    const wanted = switchover === undefined ? all : all.filter((key) => key === folder.moves + switchover);
    return (await this.#delete(wanted, signal)).map((key) => key.slice(folder.moves.length));
  }

  async setMaintenance(on: boolean, signal: AbortSignal): Promise<void> {
    const key = folder.maintenance;
    const change = on ? { put: key, value: new Date().toISOString() } : { delete: key };
    await this.#etcd.repeatableTxn({ compare: [], then: [change] }, signal);
  }

  /** Deletes the keys. @returns the keys that existed before the deletion */
  async #delete(found: readonly string[], signal: AbortSignal): Promise<readonly string[]> {
    const kvs = await Promise.all(found.map((key) => this.#etcd.get(key, signal)));
    const existing = kvs.flatMap(({ kv }) => (kv === undefined ? [] : [kv.key]));
    if (existing.length > 0) {
      await this.#etcd.repeatableTxn({ compare: [], then: existing.map((key) => ({ delete: key })) }, signal);
    }
    return existing;
  }
}

/** Writes this member's status report to etcd. The report disappears some seconds after this process has died. */
export function memberRegistration(
  etcd: Etcd,
  member: string,
  build: string,
  log: Log,
): Registration<MemberReport> {
  const options = {
    key: folder.reports + member,
    serialise: (report: MemberReport) => serialiseReport({ ...report, build }),
    ttl: REPORT_TTL,
  };
  return new LeasedRegistration<MemberReport>(etcd, options, log);
}

class Reader {
  readonly #log: Log;
  readonly #members = new RecordReader(listedMember, folder.members, (member) => member.name);
  readonly #reports = new RecordReader(memberReport, folder.reports, (report) => report.name);
  readonly #moves = new RecordReader(moveRequest, folder.moves, (move) => move.id);
  readonly #logged = new LogOnce();

  constructor(log: Log) {
    this.#log = log;
  }

  read(kvs: readonly KeyValue[]): Coordination {
    return {
      members: this.#values(this.#members, folder.members, kvs),
      reports: this.#values(this.#reports, folder.reports, kvs),
      moves: this.#values(this.#moves, folder.moves, kvs),
      maintenance: kvs.some(({ key }) => key === folder.maintenance),
    };
  }

  #values<T>(reader: RecordReader<T>, prefix: string, kvs: readonly KeyValue[]): readonly T[] {
    const { values, problems } = reader.read(kvs.filter(({ key }) => key.startsWith(prefix)));
    for (const error of problems) {
      if (this.#logged.isNew(prefix, error)) this.#log.warn(events.badValue, { error });
    }
    return values;
  }
}
