import { describeError } from '../../../domain/errors.js';
import type { MemberBackends } from '../../../domain/observation/api.js';
import { queryOnce, textOf, type PostgresOptions } from '../client/connection.js';
import { clientIn, IS_OWN } from '../client/inspect.js';

/** The consumers of logical replication are clients too. The proxies' probes are not. */
const BACKENDS = `
  SELECT pid, usename::text, datname::text, application_name, COALESCE(host(client_addr), 'local') AS address,
         greatest(client_port, 0) AS port, ssl, state,
         CASE WHEN wait_event <> 'ClientRead' THEN wait_event_type || ':' || wait_event END AS wait,
         greatest(extract(epoch FROM clock_timestamp() - state_change) * 1000, 0)::float8 AS elapsed
  FROM pg_stat_activity LEFT JOIN pg_stat_ssl USING (pid)
  WHERE backend_type IN ('client backend', 'walsender') AND datid IS NOT NULL AND pid <> pg_backend_pid() AND NOT (${IS_OWN})
    AND (application_name ~ '^pgcm( |$)' AND pg_has_role(usesysid, to_regrole('pgcm_proxy'), 'MEMBER')) IS NOT TRUE
  LIMIT 10000`;

/** The connections of clients and PgBouncers to a server. A failure is part of the result. */
export async function listBackends(options: PostgresOptions, signal: AbortSignal): Promise<MemberBackends> {
  try {
    const backends = (await queryOnce(options, BACKENDS, signal)).map((row) => {
      const { user: role, ...client } = clientIn(row);
      return {
        role,
        ...client,
        port: Number(row['port']),
        tls: row['ssl'] === true,
        state: textOf(row['state']),
        wait: textOf(row['wait']),
        pid: Number(row['pid']),
        elapsed: Math.round(Number(row['elapsed'])),
      };
    });
    return { backends, error: '' };
  } catch (error) {
    return { backends: [], error: describeError(error) };
  }
}
