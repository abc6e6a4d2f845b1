/** The connection slots of a new cluster. "Connections to PostgreSQL" in docs/connect.md has the sum. */

const MAX_CONNECTIONS = 500;
const RESERVED_CONNECTIONS = 10;

/** The first major version with reserved_connections. */
const CAN_RESERVE = 16;

/** Replaces initdb's max_connections in the text of postgresql.conf. */
export function withConnectionSlots(config: string, version: number): string {
  const lines = [
    '# The hosts share these for their sessions and pools. If more are needed, pgcm status says so.',
    `max_connections = ${MAX_CONNECTIONS}`,
    ...(version >= CAN_RESERVE
      ? ["# For pgcm's own logins.", `reserved_connections = ${RESERVED_CONNECTIONS}`]
      : []),
  ];
  return config.replace(/^max_connections = 100\b.*$/m, lines.join('\n'));
}

/** SQL that lets these roles log in when clients have taken all ordinary slots. */
export const grantReservedSlots = (roles: readonly string[]): string => `
  DO $$ BEGIN
    IF to_regrole('pg_use_reserved_connections') IS NOT NULL THEN
      GRANT pg_use_reserved_connections TO ${roles.join(', ')};
    END IF;
  END $$;`;
