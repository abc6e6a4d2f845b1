import { z } from 'zod';
import { quote } from '../../domain/address.js';
import { PgcmError } from '../../domain/errors.js';

/*
 * The parts of Patroni's REST API responses that pgcm uses. The responses of Patroni 3 and 4 differ slightly, so pgcm
 * ignores unknown fields. If pgcm does not recognise a state or role, it shows the value in messages, but does not act
 * on it.
 */

const text = z.string().max(1_000);
const count = z.number().int().min(0);

/** A member's response to GET /primary. The HTTP status is 200 if the member holds the leader lock. */
const memberStatus = z.object({
  /** running, starting, stopping, stopped, crashed, ... */
  state: text,
  /** The role of the primary is `primary` in Patroni 4, and `master` in earlier versions. */
  role: text,
  timeline: count.optional(),
  database_system_identifier: z
    .string()
    .regex(/^\d{1,20}$/)
    .optional(),
  /** WAL positions, in bytes. */
  xlog: z
    .object({
      location: count.optional(),
      received_location: count.optional(),
      replayed_location: count.optional(),
    })
    .optional(),
  replication: z
    .array(
      z.object({
        application_name: text.optional(),
        client_addr: text.optional(),
        state: text.optional(),
        sync_state: text.optional(),
      }),
    )
    .optional(),
  /** Only standbys report this field, and only since Patroni 4. */
  replication_state: text.optional(),
});

export type PatroniStatus = z.output<typeof memberStatus>;

/** GET /cluster */
const cluster = z.object({
  members: z
    .array(
      z.object({
        name: text.min(1),
        /** leader, standby_leader, sync_standby, quorum_standby, replica */
        role: text,
        state: text.optional(),
        /** The URL of the REST API. In some versions, it ends in `/patroni`. */
        api_url: text.optional(),
        host: text.optional(),
        port: count.optional(),
        timeline: count.optional(),
        pending_restart: z.boolean().optional(),
        tags: z.record(z.string(), z.unknown()).optional(),
      }),
    )
    .max(1_000),
  pause: z.boolean().optional(),
  scheduled_switchover: z
    .object({ at: text.optional(), from: text.optional(), to: text.optional() })
    .optional(),
});

export type Cluster = z.output<typeof cluster>;

/** GET /config. All settings are optional. */
const settings = z.object({
  ttl: z.coerce.number().min(1).max(86_400).optional(),
  synchronous_mode: z.union([z.boolean(), text]).optional(),
  synchronous_mode_strict: z.union([z.boolean(), text]).optional(),
});

export type PatroniSettings = z.output<typeof settings>;

export const parseMemberStatus = parser('the status of a member', memberStatus);
export const parseCluster = parser('the list of members', cluster);
export const parseSettings = parser('the configuration of the cluster', settings);

/** @returns a function that parses an answer, and throws PgcmError `invalid-answer` if the answer is not valid */
function parser<T extends z.ZodType>(what: string, schema: T): (body: string, url: string) => z.output<T> {
  return (body, url) => {
    const refuse = (why: string): PgcmError =>
      new PgcmError('invalid-answer', `${url} did not answer with ${what}: ${why}`);
    let json: unknown;
    try {
      // Drop the fields that are null, so that the schema treats them as absent.
      json = JSON.parse(body, (_key, value: unknown) => value ?? undefined);
    } catch {
      throw refuse(`${quote(body)} is not JSON`);
    }
    const parsed = schema.safeParse(json);
    if (parsed.success) return parsed.data;
    const [issue] = parsed.error.issues;
    throw refuse(`${issue?.path.join('.') || 'the answer'}: ${issue?.message ?? ''}`);
  };
}
