import { z } from 'zod';
import type { Revision } from '../../../../domain/routing/route.js';
import type { HistoryFeed, HistoryListing, HistoryUpdate, HistoryStore } from '../../../../domain/stores.js';
import type { SwitchoverReport } from '../../../../domain/cluster/switchover.js';
import type { Etcd } from '../../client/client.js';
import type { KeyValue } from '../../client/kv.js';
import {
  choice,
  count,
  date,
  duration,
  flag,
  id,
  isForStore,
  list,
  object,
  RecordReader,
  shorten,
  sparse,
  text,
} from '../json-record.js';
import { StoredRecord, whyNewer } from '../stored-record.js';
import { sentenceFromStore, sentenceToStore } from '../stored-texts.js';
import { joinProblem, problemData, splitProblem } from '../problem-fields.js';
import type { Finding } from '../../../../domain/checks/finding.js';
import { keys } from '../keys.js';
import type { FindingKind } from '../../../../domain/checks/finding-kinds.js';
import { Statement } from '../../../../domain/checks/statements.js';

/** An operation stores what its `pgcm failover` has printed, so the output must say what may be stored in the clear. */
const publicText = text(
  8_000,
  'Never in etcd. Set if the text quotes another program: without that quote.',
).optional();

const findingFields = object({
  ...problemData.partial().shape,
  weight: choice(
    ['forbids', 'overridable', 'notice'],
    'forbids: pgcm always refuses the failover. overridable: pgcm refuses the failover unless --force is set. notice: for information.',
  ),
  kind: text(64, 'A stable, machine-readable identifier, such as no-quorum.') as z.ZodType as z.ZodType<
    FindingKind,
    string
  >,
  subject: text(
    256,
    'The host, proxy or member that the finding is about. Empty if it is about the whole cluster.',
  ),
  text: text(1_000, 'What was found.'),
  public_text: publicText,
  way_out: text(1_000, 'What the administrator can do. May be empty for a notice.'),
});

export const finding = z.codec(findingFields, z.custom<Finding>(), {
  decode: ({ weight, kind, subject, text: sentence, wayOut, ...data }) => ({
    ...(data.publicText !== undefined && { publicText: data.publicText }),
    ...joinProblem(sentence, data),
    weight,
    kind,
    subject,
    wayOut,
  }),
  encode: (found) => ({
    ...found,
    hosts: undefined,
    values: undefined,
    sealed: undefined,
    publicText: isForStore() ? undefined : found.publicText,
    ...splitProblem(isForStore() ? withoutStatement(found) : found),
  }),
});

/** A statement is not stored, not even encrypted. */
function withoutStatement(found: Finding): Finding {
  const { publicText: open = found.text, ...rest } = found;
  return Object.values(found.values).some((one) => one instanceof Statement)
    ? { ...rest, text: open }
    : found;
}

/** Returns the schema for an exit status field. `description` documents the field. */
export function exitStatus(description: string): z.ZodNumber {
  return z.number().int().min(0).max(255).meta({ description });
}

const quoting = { sealed: problemData.shape.sealed, public_text: publicText };

type Quoting = { readonly sealed?: string | undefined; readonly publicText?: string | undefined };

/** Like `withProblems`, for a text that may be longer than the sentence of a problem, and that stays a string. */
function sealing<K extends string, T extends Record<K, string> & Quoting, Json>(
  name: K,
  max: number,
  type: z.ZodType<T, Json>,
): z.ZodType<T, Json> {
  return z.codec(type, z.custom<T>(), {
    decode: ({ sealed, ...rest }) => {
      const whole = sealed && sentenceFromStore(sealed);
      return (whole ? { ...rest, [name]: shorten(whole, max), publicText: (rest as T)[name] } : rest) as T;
    },
    encode: (from) => {
      if (from.publicText === undefined || !isForStore()) return from;
      const sealed = sentenceToStore(shorten(from[name], max), 2 * max);
      return { ...from, publicText: undefined, ...(sealed && { [name]: from.publicText, sealed }) };
    },
  });
}

const LONGEST = { message: 8_000, error: 2_000 } as const;

const step = sparse({
  name: text(64, 'The name of the step, as in the log.'),
  ms: duration('How long the step took.'),
  error: text(LONGEST.error, 'Why the step failed. Empty if it succeeded.'),
  ...quoting,
});

const member = object({
  name: text(256, 'The name of the member in the cluster manager.'),
  address: text(64, 'The address that clients connect to.'),
});

const reportFields = sparse(
  {
    id: id('The id of the switchover.'),
    host: text(256, 'The host on which pgcm failover ran.'),
    pid: count('The process id of pgcm failover.'),
    by: text(200, 'Who asked for it. Omitted by 0.6.0.').optional(),
    started_at: date('When the switchover began.'),
    elapsed_ms: duration('How long the switchover took.'),
    outcome: text(64, 'The result in one word.'),
    status: exitStatus('The exit status of pgcm failover.'),
    code: text(64, 'Which result the message describes. Omitted by 0.6.0.').optional(),
    message: text(LONGEST.message, 'The result, and the state of the cluster afterwards.'),
    ...quoting,
    from: member.optional().meta({ description: 'The primary at the start. Omitted if unknown.' }),
    to: member.optional().meta({ description: 'The new primary. Omitted if unknown.' }),
    steps: list(sealing('error', LONGEST.error, step), 100, 'Every step that was started, in order.'),
    findings: list(finding, 200, 'What the checks found.'),
    refused_by: list(
      count('a position, from 0'),
      200,
      'Which of the findings have refused the switchover. Omitted if none has.',
    ).optional(),
    forced: flag('Whether the switchover was started with --force.').default(false),
    pause_ms: duration(
      'The time from the start of the last pause until all clients were resumed, or 0 if there was no pause.',
    ),
    earlier_pauses_ms: list(
      duration('the length of a pause'),
      100,
      'The pauses before the last one, which replaced the pooled connections, or which pgcm gave up because transactions stayed open. Omitted if there were none.',
    ).optional(),
    longest_wait_ms: duration(
      'The longest wait of a client in any of the pauses, as PgBouncer saw it. Omitted if unknown.',
    ).optional(),
  },
  'from',
  'to',
  'longestWait',
);

export const switchoverReport = new StoredRecord<SwitchoverReport>(
  'switchover report',
  1_400_000,
  sealing('message', LONGEST.message, reportFields),
);

/**
 * How many reports are kept. It must stay below 128: etcd allows at most 128 operations in a transaction, and `add`
 * uses a single transaction to write one report and to delete up to MAX_REPORTS old ones.
 */
const MAX_REPORTS = 100;

/**
 * The reports of finished switchovers in etcd. They are sorted by etcd revision instead of by timestamp, because clocks
 * can jump.
 *
 * The report is the only thing that a switchover writes without holding the failover lock. The switchover writes it at
 * the very end, after it has released or lost the lock. Each report has its own key, so no switchover overwrites the
 * report of another one.
 */
export class EtcdHistoryStore implements HistoryStore, HistoryFeed {
  readonly #etcd: Etcd;

  constructor(etcd: Etcd) {
    this.#etcd = etcd;
  }

  async add(report: SwitchoverReport, signal: AbortSignal): Promise<void> {
    const value = switchoverReport.stored(report);
    const key = `${keys.history}${report.startedAt}-${report.id}`;
    const { kvs } = await this.#etcd.read({ prefix: keys.history, keysOnly: true }, signal);
    const others = newestFirst(kvs).filter((kv) => kv.key !== key);
    const surplus = others.slice(MAX_REPORTS - 1, MAX_REPORTS - 1 + MAX_REPORTS);
    const found = await Promise.all(surplus.map((kv) => this.#etcd.get(kv.key, signal)));
    const old = found.flatMap(({ kv }) => (kv === undefined || whyNewer(kv) !== undefined ? [] : [kv]));
    await this.#etcd.repeatableTxn(
      { compare: [], then: [{ put: key, value }, ...old.map((kv) => ({ delete: kv.key }))] },
      signal,
    );
  }

  async list(signal: AbortSignal): Promise<HistoryListing> {
    const { kvs } = await this.#etcd.getPrefix(keys.history, signal);
    const { values, problems } = new RecordReader(switchoverReport, keys.history).read(newestFirst(kvs));
    return { reports: values, problems };
  }

  /**
   * Returns the reports added since the etcd revision `after`. A report is several kilobytes long, and usually there is
   * no new one. So this method lists the keys without their values, and then fetches only the new reports.
   */
  async since(after: Revision | undefined, signal: AbortSignal): Promise<HistoryUpdate> {
    const { kvs, revision } = await this.#etcd.read({ prefix: keys.history, keysOnly: true }, signal);
    const newest = newestFirst(kvs);
    // `after` may be undefined, or a restore from a backup may have set etcd's revision back to a value below `after`.
    // In both cases, return only the newest report.
    const isAfter = after !== undefined && revision >= after;
    const wanted = isAfter ? newest.filter((kv) => kv.createRevision > after) : newest.slice(0, 1);
    const reader = new RecordReader(switchoverReport, keys.history);
    const read = await Promise.all(wanted.map(({ key }) => this.#etcd.get(key, signal)));
    const found = read.flatMap(({ kv }) => kv ?? []);
    return { reports: [...reader.read(found).values].reverse(), revision };
  }
}

function newestFirst(kvs: readonly KeyValue[]): readonly KeyValue[] {
  return [...kvs].sort((a, b) => Number(b.createRevision - a.createRevision));
}
