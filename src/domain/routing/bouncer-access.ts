/** The ways in which a site's PgBouncer admits fewer clients than pgcm's own template does. */
export interface BouncerAccess {
  /** auth_type and client_tls_sslmode. */
  readonly authType?: string | undefined;
  readonly tlsMode?: string | undefined;
  /** Whether listen_addr names single addresses. A new host has others, so it listens only on localhost. */
  readonly isLocal?: boolean | undefined;
  /** The content of auth_hba_file, unless pgcm derives it from pg_hba.conf. */
  readonly rules?: string | undefined;
}
