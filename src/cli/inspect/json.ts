import { z } from 'zod';
import {
  choice,
  count,
  date,
  duration,
  flag,
  JsonRecord,
  list,
  object,
  text,
} from '../../adapters/etcd/stores/json-record.js';

/** Unlike `text`, it stays as it is. */
const exact = (description: string): z.ZodString => z.string().meta({ description });

const completeness = {
  complete: flag('False if `missing` has an item.'),
  missing: list(
    object({
      host: text(256, 'The member or the proxy.'),
      code: choice(['silent', 'old-release', 'failed', 'cut'], 'A proxy of an earlier release is `silent`.'),
      text: text(2_000, 'What is missing, and why.'),
    }),
    Infinity,
    'What the result lacks.',
  ),
};

/** The output of `pgcm clients --json`. */
export const clientsDocument = new JsonRecord(
  'list of clients',
  Infinity,
  object({
    ...completeness,
    clients: list(
      object({
        host: exact('The proxy-id, or the member for a direct client.'),
        endpoint: exact('`pooled`, `session`, `read-only` or `direct`.'),
        role: exact('The role.'),
        database: exact('The database.'),
        application: exact('The `application_name`.'),
        address: exact('`local` on a Unix socket.'),
        port: z.number().meta({ description: "The client's port, or 0." }),
        tls: flag('Whether its connection is encrypted.'),
        state: exact('`waiting` for PgBouncer, a state of `pg_stat_activity`, or `unknown`.'),
        wait: exact('`pool`, a wait event such as `Lock:tuple`, or empty.'),
        elapsed_ms: duration('How long it has been in this state. Omitted if unknown.').optional(),
        member: exact('The member that serves it now. Omitted if none does.').optional(),
        pid: count('Its backend on that member.').optional(),
      }),
      Infinity,
      'Those that wait come first.',
    ),
  }),
);

/** The output of `pgcm logs --json`. */
export const logsDocument = new JsonRecord(
  'list of log entries',
  Infinity,
  object({
    ...completeness,
    entries: list(
      object({
        at: date("The time, by the member's clock."),
        member: exact('The member.'),
        source: exact('`postgres`, `supervise` or `proxy`.'),
        text: exact('The entry, which may have several lines.'),
      }),
      Infinity,
      'The oldest comes first.',
    ),
  }),
);
