import { COPYING } from '../../../domain/replication/failover-slots.js';

/** SQL conditions about failover slots. Every version of PostgreSQL accepts them. */

/** Before 17.7 and 18.1, a gate that names no existing slot is refused, or makes parallel queries fail. */
export const CAN_COPY = `(
  current_setting('wal_level') = 'logical' AND current_setting('is_superuser')::bool
  AND current_setting('server_version_num')::int >= 170007 AND current_setting('server_version_num') <> '180000')`;

export const IS_COPYING = `(current_setting('${COPYING}', true) IS NOT DISTINCT FROM 'on')`;

/** Whether the standbys copy the slot in the row `s` of pg_replication_slots. */
export const IS_COPIED = `(
  ${IS_COPYING} AND s.wal_status <> 'lost' AND to_jsonb(s) ->> 'failover' = 'true')`;
