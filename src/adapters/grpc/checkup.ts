import { z } from 'zod';
import {
  blockerKinds,
  holderKinds,
  idKinds,
  leftoverKinds,
  supplyKinds,
  type Checkup,
  type UnloggedTables,
} from '../../domain/checks/checkup.js';
import { sessionFeatures } from '../../domain/routing/session-use.js';
import { object, sparse } from '../../util/text/wire-object.js';
import { integer, many, optional, optionalText } from './fields.js';
import {
  failureCauses,
  rehearsalParts,
  type Failure,
  type MemberRehearsal,
} from '../../domain/checks/rehearsal.js';
import { statement } from './statements.js';

/** Converts the messages about checkups, unlogged tables and rehearsals in proto/failover.proto to their types and back. */

/** Long texts are cut, not refused: one odd line in a configuration file must not fail the whole inspection. */
const text = z.string().overwrite((value) => value.slice(0, 1_000));
const flag = z.boolean();

const setting = object({ name: text, value: text });
const queue = optional(object({ files: integer, age_ms: integer, error: optionalText }));

/** A later build may send a value that this build does not know. */
function oneOf<const T extends string>(known: readonly T[], otherwise: T): z.ZodType<T, string> {
  return z.codec(z.string(), z.custom<T>(), {
    decode: (sent) => known.find((one) => one === sent) ?? otherwise,
    encode: (value) => value,
  });
}

const client = { user: text, database: text, application: text, address: text };

const server = object({
  config_errors: many(
    object({
      file: text,
      line: integer,
      message: text,
      prevents: oneOf(['reload', 'start', 'serving', 'none'], 'start'),
    }),
  ),
  pending_restart: many(object({ name: text, overridden: flag })),
  settings: many(setting),
  configured: many(
    object({
      name: text,
      value: text,
      is_checksum: flag,
      file: text,
      needs_restart: flag,
      is_unloaded: flag,
    }),
  ),
  uncompared: many(text),
  read_only: flag,
  commits_wait: optionalText,
  weak_commits: many(text),
  replay_paused: flag,
  replays: many(object({ name: text, address: text, backlog_bytes: integer, delay_ms: integer })),
  archive: queue,
  slots: many(
    object({
      name: text,
      logical: flag,
      active: flag,
      synced: flag,
      copied: flag,
      xmin_age: integer,
      retained_bytes: integer,
      oversized: flag,
      holder: optional(object({ pid: integer, user: text, application: text, address: text })),
    }),
  ),
  connections: optional(object({ used: integer, total: integer, reserved: integer })),
  denied: many(text),
  access_rules: many(
    object({
      type: text,
      databases: many(text),
      users: many(text),
      address: text,
      netmask: text,
      method: text,
    }),
  ),
  logins: many(object({ user: text, database: text, address: text })),
  checksum_failures: many(object({ database: text, count: integer, last_at: text })),
  blockers: many(
    object({
      kind: oneOf(blockerKinds, 'transaction'),
      pid: integer,
      gid: text,
      ...client,
      age_ms: integer,
      state: text,
      query: statement,
      waiters: many(integer),
    }),
  ),
  replay_blockers: many(object({ pid: integer, ...client, age_ms: integer, is_certain: flag })),
  id_ages: many(object({ of: oneOf(idKinds, 'unknown'), database: text, age: integer, stop_age: integer })),
  horizon_holders: many(
    object({ kind: oneOf(holderKinds, 'reader'), pid: integer, gid: text, ...client, xmin_age: integer }),
  ),
  clients: many(object({ ...client, pids: many(integer) })),
  missing_huge_pages: integer,
  md5_roles: many(text),
  unserved_roles: many(text),
  full_databases: many(object({ name: text, limit: integer })),
  kept_state: many(
    object({ user: text, database: text, feature: oneOf(sessionFeatures, 'other'), age_ms: integer }),
  ),
  session_uses: many(
    object({
      pid: integer,
      user: text,
      database: text,
      application: text,
      feature: oneOf(sessionFeatures, 'other'),
    }),
  ),
});

export const checkupMessage: z.ZodType<Checkup> = object({
  build: text,
  runs_postgres: flag,
  options: many(setting),
  disks: many(
    object({ holds: oneOf(['data', 'wal'], 'data'), path: text, free_bytes: integer, size_bytes: integer }),
  ),
  spool: queue,
  server: optional(server),
  failure: optionalText,
  leftovers: many(
    object({ kind: oneOf(leftoverKinds, 'unknown'), database: text, name: statement, parent: statement }),
  ),
  data_origin: oneOf(['sound', 'unchecked-rewind', 'unknown'], 'unknown'),
  standby_user: optionalText,
  receiver_error: optionalText,
  supplies: many(object({ of: oneOf(supplyKinds, 'unknown'), place: text, used: integer, limit: integer })),
});

const relations = optional(object({ names: many(text), count: integer }));

export const unloggedTablesResponse: z.ZodType<UnloggedTables> = sparse({
  names: many(text),
  count: integer,
  skipped: many(text),
  sequences: relations,
  unvacuumed: relations,
});

export const rehearseRequest = object({ max_age_ms: integer });

const part = oneOf([...rehearsalParts, 'unknown'], 'unknown');
const sentFailure = object({ part, member: text, about: text, why: text, cause: text, lacks: text });

/** 0.6.0 names a missing file only in its sentence. Without that name, a lack that all members share would bar a move. */
const LACK_OF_0_6 =
  /^the (?:role (.+) loads the )?(?:library|collation|dictionary file) (.+?)(?:(?:, which)? is (?:not installed|missing or unreadable)$| cannot load its locale)/s;

const failure = z.codec(sentFailure, z.custom<Failure>(), {
  decode: ({ cause: sent, lacks: named, ...rest }) => {
    const cause: Failure['cause'] = failureCauses.find((one) => one === sent) ?? 'unknown';
    const lacks = named || LACK_OF_0_6.exec(rest.why)?.slice(1).filter(Boolean).join('/');
    return { ...rest, ...(sent !== '' && { cause }), ...(lacks && { lacks }) };
  },
  encode: (one) => ({ ...one, cause: one.cause ?? '', lacks: one.lacks ?? '' }),
});

export const rehearseResponse: z.ZodType<MemberRehearsal> = sparse({
  failures: many(failure),
  untried: integer,
  unlogged: optional(unloggedTablesResponse),
});
