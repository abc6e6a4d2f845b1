import { z } from 'zod';
import { MEMBER_NAME } from '../../../../domain/replication/entitlement.js';
import { orderKinds } from '../../../../domain/operations/operation.js';
import type {
  JournalEntry,
  Operation,
  Outcome,
  SpecVersion,
} from '../../../../domain/operations/operation.js';
import { SETTING_NAME } from '../../../../domain/operations/spec-rules.js';
import { MAX_PRIORITY, type Spec } from '../../../../domain/operations/spec.js';
import { uncoded, uncodedForeign, type Problem } from '../../../../domain/problems/problem.js';
import { backupPolicy, restored } from './backup-records.js';
import {
  choice,
  count,
  date,
  duration,
  flag,
  id,
  list,
  object,
  openChoice,
  sparse,
  shorten,
  text,
} from '../json-record.js';
import { StoredRecord } from '../stored-record.js';
import { finding } from '../switchover/history-store.js';
import { upgraded, upgradePlan } from './upgrade-records.js';
import { decodeOperation, encodeOperation } from './operation-format.js';
import { results, switchoverEndings } from '../../../../domain/operations/progress.js';
import { joinProblem, problemCodes, problemData, splitProblem } from '../problem-fields.js';
import { textFromStore } from '../stored-texts.js';
import { decrypted, privateText, textOrPrivate } from './private-text.js';

/** Every member reads the spec at each change in etcd, so it must stay small. */
const MAX_SPEC_BYTES = 700_000;

const name = z.string().regex(MEMBER_NAME);
const names = (description: string): z.ZodType<readonly string[], readonly string[]> =>
  list(name, 100, description);
const nameOrNone = (description: string): z.ZodType<string, string> =>
  z.union([name, z.literal('')]).meta({ description });
const line = z.string().regex(/^[^\0\n\r]*$/);
const settings = (description: string): z.ZodType<Spec['settings'], Spec['settings']> =>
  z.record(z.string().regex(SETTING_NAME), line).meta({ description });

export const settingNames = (description: string): z.ZodType<readonly string[], readonly string[]> =>
  list(z.string().regex(SETTING_NAME), 30, description);

const memberName = name.meta({ description: 'The name of the member.' });

export const clusterSpec = new StoredRecord<Spec>(
  'spec',
  MAX_SPEC_BYTES,
  sparse(
    {
      revision: count('Rises by one with each change.'),
      settings: settings(
        "PostgreSQL's settings for all members. In etcd, a value or a rule that can hold a secret is `pgcm-sealed:` and its encrypted text.",
      ),
      hba: z
        .array(line)
        .readonly()
        .meta({ description: "The rules that come first in each member's pg_hba.conf." }),
      sync_mode: choice(
        ['async', 'strict'],
        'Overrides the option sync-mode. Omitted if not set.',
      ).optional(),
      sync_standbys: count('Overrides the option sync-standbys. Omitted if not set.').min(1).optional(),
      silence_timeout_ms: duration('Overrides the option silence-timeout. Omitted if not set.')
        .min(1)
        .optional(),
      pools: z.record(line, line).optional().meta({
        description:
          'The settings of the pools, such as `database.shop.pool-size`. Omitted if there is none.',
      }),
      members: list(
        sparse({
          name: memberName,
          settings: settings('The settings for this member only.'),
          priority: count('With 0, the member is never promoted.').max(MAX_PRIORITY),
          zone: text(64, 'Empty if not set.'),
          readers: flag('Whether read-only clients may use this member.'),
          maintenance: flag('Whether pgcm leaves this member alone.'),
          may_differ_from: text(
            100,
            'With `sort-order=any`: the libraries of the primary at that time. Otherwise omitted.',
          ).optional(),
        }),
        100,
        'The members that differ from the defaults.',
      ),
      working: object({
        settings: settings('The settings for all members.'),
        members: list(
          object({ name: memberName, settings: settings('Its own settings.') }),
          100,
          'The members.',
        ),
      })
        .optional()
        .meta({ description: 'The last settings with which no member needed a restart. Omitted at first.' }),
      backup: backupPolicy.optional().meta({ description: 'Omitted until `pgcm backup setup`.' }),
      restored: restored
        .optional()
        .meta({ description: 'The last restore of the cluster. Omitted once its old data is discarded.' }),
      upgraded: upgraded
        .optional()
        .meta({ description: 'The last major upgrade. Omitted once it is finished.' }),
    },
    'syncMode',
    'syncStandbys',
    'working',
  ),
);

const LONGEST_RESULT = 4_000;

const storedProblem = (max: number, description: string): z.ZodType<Problem> =>
  z.codec(problemData.extend({ text: text(max, description) }), z.custom<Problem>(), {
    decode: (data) => joinProblem(data.text, data, max),
    encode: (problem) => splitProblem(problem, max),
  });

const storedOutcome = object({
  result: openChoice(results, 'How the operation has ended.'),
  message: text(LONGEST_RESULT, 'The result in words.'),
  codes: problemCodes,
});

const outcome = z.codec(storedOutcome, z.custom<Outcome>(), {
  decode({ result, message, codes }) {
    // 0.6.0 copies the encrypted answers of members into its message.
    const whole = decrypted(message);
    const problem =
      whole === message
        ? joinProblem(message, codes?.['message'], LONGEST_RESULT)
        : uncodedForeign(shorten(textFromStore(whole), LONGEST_RESULT));
    return { result, message: problem.text, problem };
  },
  encode({ result, message, problem = uncoded(message) }) {
    const { text, ...data } = splitProblem(problem, LONGEST_RESULT);
    return { result, message: text, codes: { message: data } };
  },
});

const storedOperation = object({
  id: id('The id of the operation.'),
  kind: id('The kind of the operation, such as restart.'),
  summary: text(500, 'The request in words.'),
  by: text(200, 'Who asked for it, as USER@HOST.'),
  requested_at: date('When it was requested.'),
  at: date('When it should begin. Omitted for "at once".').optional(),
  members: names('The members that the command has named.'),
  // Unlike other lists, this one is never cut short: without one of its flags, an operation would do something else.
  flags: z.array(id('')).readonly().meta({ description: 'The options of the command, such as dry-run.' }),
  proposal: clusterSpec.schema.optional().meta({
    description: 'The wanted spec, with the revision of the one that it replaces. Omitted if there is none.',
  }),
  target: text(
    200,
    'Where a restore ends, or the record with the source of an import. Otherwise omitted.',
  ).optional(),
  upgrade: upgradePlan.optional().meta({ description: 'Only for a major upgrade.' }),
  phase: text(64, 'Empty until the operation begins.'),
  orders: list(
    object({
      id: id('The id of the order.'),
      member: memberName,
      kind: openChoice(orderKinds, 'What the member must do.'),
    }),
    100,
    'The current orders.',
  ),
  todo: names('The members that the operation has yet to deal with.'),
  trying: names('The members that use the proposal instead of the spec.'),
  spared: nameOrNone('The standby that is about to be stopped.'),
  from: nameOrNone('The primary that the operation moves away.'),
  to: nameOrNone('Its successor.'),
  lowers: flag('Whether the promotion lowers limits such as max_connections.'),
  timeline: count('The timeline of a primary that restarts in place. Otherwise omitted.').optional(),
  settings: settingNames('The settings that wait for a restart.'),
  failure: privateText(LONGEST_RESULT, 'Why the last switchover failed.'),
  cause: storedProblem(LONGEST_RESULT, 'The problem in words.')
    .optional()
    .meta({ description: 'The result with its code, if it is known before the end. Otherwise omitted.' }),
  ending: openChoice(switchoverEndings, 'How that switchover has ended. Omitted before.').optional(),
  refusals: count('How often a refused switchover was tried again. Omitted at first.').optional(),
  losses: list(finding, 20, 'What a move would lose without consent. Omitted if nothing.').optional(),
  obstacles: count('How many obstacles the checks of an upgrade have found. Otherwise omitted.').optional(),
  script: z
    .array(z.string().regex(/^\P{Cc}*$/u))
    .readonly()
    .optional()
    .meta({ description: 'The lines that `pgcm import check --sql` prints. Otherwise omitted.' }),
  steps: list(textOrPrivate(1_000), 1_000, 'One line for each step so far. Minor steps have an empty line.'),
  waits_for: text(500, 'What the operation waits for.'),
  wait: storedProblem(500, 'The code counts only while this equals `waits_for`.')
    .optional()
    .meta({ description: '`waits_for` with its code. Omitted if it has none.' }),
  stuck: object({
    step: count('The number of steps at that time. After another step, the operation is no longer stuck.'),
    members: names('The members that it waits for.'),
  })
    .optional()
    .meta({ description: 'Omitted unless the operation has stopped advancing.' }),
  is_cancelled: flag('Set by `pgcm cancel`.'),
  outcome: outcome.optional().meta({ description: 'Omitted until the operation has ended.' }),
});

export const operationRecord = new StoredRecord<Operation>(
  'operation',
  2 * MAX_SPEC_BYTES,
  z.codec(storedOperation, z.custom<Operation>(), {
    decode: ({ steps, ...stored }) =>
      decodeOperation({
        ...stored,
        steps: steps.map((step) => step.text),
        privateSteps: steps.flatMap(({ isPrivate }, at) => (isPrivate ? at : [])),
      }),
    encode(operation) {
      const { steps, privateSteps = [], wait, waitsFor, ...stored } = encodeOperation(operation);
      return {
        ...stored,
        steps: steps.map((step, at) => ({ text: step, isPrivate: privateSteps.includes(at) })),
        wait,
        waitsFor: wait === undefined ? waitsFor : splitProblem(wait).text,
      };
    },
  }),
);

const storedEntry = sparse(
  {
    id: id('The id of the entry.'),
    at: date('When it began.'),
    kind: id('failover, needless-failover, promotion, repair, loss, or the kind of an operation.'),
    by: text(200, 'Who asked for it. Empty if pgcm has acted by itself.'),
    text: textOrPrivate(2_000, 'What happened, and why.'),
    elapsed_ms: duration('How long it took. Omitted if not known.').optional(),
    outcome: outcome.optional().meta({ description: 'Only for an operation.' }),
    primaries: object({ from: text(200, 'The old primary.'), to: text(200, 'The new primary.') })
      .optional()
      .meta({ description: 'Only for a failover, also a needless one.' }),
  },
  'elapsed',
  'outcome',
);

export const journalEntry = new StoredRecord<JournalEntry>(
  'entry of the history',
  20_000,
  z.codec(storedEntry, z.custom<JournalEntry>(), {
    decode: (entry) => ({ ...entry, text: entry.text.text }),
    encode: ({ isPrivate, ...entry }) => ({
      ...entry,
      text: { text: entry.text, isPrivate: isPrivate ?? entry.kind === 'repair' },
    }),
  }),
);

export const specVersion = new StoredRecord<SpecVersion>(
  'version of the spec',
  MAX_SPEC_BYTES + 2_000,
  object({
    at: date('When it was stored.'),
    by: text(200, 'Who asked for it.'),
    summary: text(500, 'The request in words.'),
    spec: clusterSpec.schema.meta({ description: 'The whole spec.' }),
  }),
);
