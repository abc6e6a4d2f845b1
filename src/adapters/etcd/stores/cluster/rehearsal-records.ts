import type { z } from 'zod';
import {
  failureCauses,
  MOST_CLOSED_LOGINS,
  MOST_FAILURES,
  rehearsalParts,
  type ProxyRehearsal,
} from '../../../../domain/checks/rehearsal.js';
import { MOST_WAIT_LIMITS } from '../../../../domain/routing/wait-limits.js';
import { duration, id, list, object, openChoice, sparse, text } from '../json-record.js';

export const proxyRehearsal = sparse({
  failures: list(
    sparse({
      part: openChoice(rehearsalParts, 'The part of the rehearsal.'),
      member: text(128, 'The member that was tried. Empty if the failure concerns this host alone.'),
      about: text(200, 'What was tried, such as a role and a database. May be empty.'),
      why: text(400, 'The error.'),
      cause: openChoice(failureCauses, 'Why a login failed. Absent if that is not known.').optional(),
    }),
    MOST_FAILURES,
    'What a failover would need, and does not work from this host.',
  ),
  closed_logins: list(
    object({
      about: text(200, 'The role and the database.'),
      why: text(400, 'What has closed the login.'),
    }),
    MOST_CLOSED_LOGINS,
    'Some logins that PostgreSQL refuses, although their pools still have connections. Absent if there are none.',
  ).optional(),
  wait_limits: list(
    object({
      setting: text(64, 'Such as `query_timeout`.'),
      entry: text(200, 'The user or the database that has this limit. Empty if it applies to all.'),
      limit_ms: duration('Its shortest value on the pooled and the session endpoint.'),
    }),
    MOST_WAIT_LIMITS,
    "PgBouncer's timeouts that can end a waiting client. Absent if there are none.",
  ).optional(),
  hold_timeout_ms: duration('The present value of `hold-timeout`. Absent without `wait_limits`.').optional(),
  answers: id('The last `rehearsal` of a pause request that the proxy has carried out.').optional(),
}) satisfies z.ZodType<ProxyRehearsal>;
