import { MOST_CLOSED_GROUPS } from '../../../../domain/relay/lanes.js';
import { count, flag, id, list, object, sparse, text } from '../json-record.js';

/** What a proxy's record says about its relay. */
export const relayState = sparse({
  error: text(500, 'Why PgBouncer leads to PostgreSQL directly. Empty if it does not.'),
  is_old: flag('True while it runs another build than the proxy. Otherwise absent.').optional(),
  is_saturated: flag('True while it uses 90% of a processor. Otherwise absent.').optional(),
  full: list(
    object({
      endpoint: text(64, '`pooled`, `session` or `read-only`.'),
      limit: count('Its `host-sessions`.'),
    }),
    8,
    'The endpoints that refuse further sessions. Absent if there are none.',
  ).optional(),
  await_restart: list(
    text(64, 'an endpoint'),
    8,
    'Those whose PgBouncer must restart before it takes the settings of a connection string. Absent if there are none.',
  ).optional(),
  move: object({
    request: id('The id of the switchover.'),
    carried: count('The sessions that it has carried.'),
    closed: count('Those that it has closed.'),
    groups: list(
      object({
        count: count('How many sessions are alike.'),
        user: text(256, 'The role.'),
        database: text(256, 'The database.'),
        application: text(256, 'Their application_name.'),
        reason: text(64, 'Such as `listen`.'),
        detail: text(256, 'A name or an SQLSTATE, or empty.'),
      }),
      MOST_CLOSED_GROUPS,
      'The largest groups among the closed ones.',
    ),
  })
    .optional()
    .meta({ description: 'The result of the last switchover.' }),
})
  .optional()
  .meta({ description: 'The relay. Absent on a host that was set up without it.' });
