/** The part of a database connection that firstWritable() needs. */
export interface Session {
  query(text: string): Promise<{ readonly rows: readonly unknown[] }>;
  end(): Promise<void>;
}

/**
 * Tries the hosts in their order and returns the first connection that accepts writes. libpq does the same with several
 * hosts and target_session_attrs=read-write. If no host accepts writes, this function throws the last host's error.
 */
export async function firstWritable<S extends Session>(
  hosts: readonly string[],
  open: (host: string) => Promise<S>,
): Promise<S> {
  let failure: unknown = new Error('no host to connect to');
  for (const host of hosts) {
    try {
      const session = await open(host);
      if (await takesWrites(session)) return session;
      failure = new Error(`session is read-only: ${host}`);
    } catch (error) {
      failure = error;
    }
  }
  throw failure;
}

/** Whether the server accepts writes. If not, or if the query fails, this function closes the connection. */
async function takesWrites(session: Session): Promise<boolean> {
  let writable = false;
  try {
    const { rows } = await session.query('show transaction_read_only');
    const row = rows[0] as { readonly transaction_read_only?: string } | undefined;
    writable = row?.transaction_read_only === 'off';
    return writable;
  } finally {
    // Do not await end(): it would never return if the host hangs.
    if (!writable) void session.end().catch(() => undefined);
  }
}
