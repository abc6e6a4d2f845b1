import { MOST_DATABASES } from '../../../../domain/routing/pool-state.js';
import { count, flag, list, object, sparse, text } from '../json-record.js';

/** What a proxy's record says about its pools. */
export const poolFields = {
  pools: sparse({
    applied: text(
      16,
      "The checksum of the spec's `pools` that all PgBouncers use. Absent until then.",
    ).optional(),
    error: text(500, 'Why they have lacked the newest values for 10 s. Otherwise absent.').optional(),
    lacks: list(
      text(32, 'a name'),
      8,
      'What the host lacks: `spec` (the right to read it), `role-sizes` or `tls`.',
    ),
    template: list(
      object({ name: text(64, 'A setting, or a section.'), value: text(64, 'For a section, a checksum.') }),
      20,
      "The result of PgBouncer's template, without the host's own addresses and files.",
    ),
    has_modes: flag('True if the host can give sessions on every port. Otherwise absent.').optional(),
  })
    .optional()
    .meta({ description: 'The settings of the pools. Absent in 0.6.0.' }),
  strain: object({
    full: list(
      object({
        endpoint: text(64, '`pooled` or `read-only`.'),
        database: text(256, 'The name of the database in PgBouncer.'),
        user: text(256, 'The role.'),
        servers: count('Its connections to PostgreSQL.'),
        clients_waiting: count('How many clients wait for it.'),
        all_servers: count('The connections of all pools of the endpoint.'),
        all_waiting: count('The clients that wait for any of them.'),
      }),
      8,
      'For each endpoint, the worst pool that has had a queue for 7 s.',
    ),
    saturated: list(text(64, 'an endpoint'), 8, 'The endpoints whose PgBouncer uses 90% of a processor.'),
  })
    .optional()
    .meta({ description: 'What limits the throughput. Absent if nothing does.' }),
  databases: list(
    object({
      database: text(256, `Empty for the sum of those beyond the ${MOST_DATABASES} busiest.`),
      clients: count('Its clients on all endpoints.'),
      waiting: count('How many of them wait.'),
      servers: count('Their connections to PostgreSQL.'),
    }),
    MOST_DATABASES + 1,
    'The use of the pools, up to 10 s old. Absent if there is none.',
  ).optional(),
};
