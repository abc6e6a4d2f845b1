import type { Client } from 'pg';
import { PgcmError } from '../../../domain/errors.js';

export class UnboundLogin extends PgcmError {
  constructor(server: string) {
    super(
      'refused',
      `${server}, does not use channel binding for this login, but channel_binding=require asks for it`,
    );
  }
}

/**
 * The `pg` library uses channel binding only if the server offers it, which an impostor would not. Call this before the
 * login, so that the listeners run before those of `pg`, and take the password away from any other method.
 * @returns a check for after the login, because a server can also admit a client without asking anything
 */
export function requireBinding(client: Client, server: string): () => void {
  const refuse = (): never => {
    throw new UnboundLogin(server);
  };
  const withhold = (): void => void Object.assign(client, { password: refuse });
  let isProven = false;
  client.connection
    .on('authenticationCleartextPassword', withhold)
    .on('authenticationMD5Password', withhold)
    .on('authenticationSASL', ({ mechanisms }: { mechanisms: readonly string[] }) => {
      if (!mechanisms.includes('SCRAM-SHA-256-PLUS')) withhold();
    })
    // If the signature in this message is wrong, `pg` fails the login.
    .on('authenticationSASLFinal', () => (isProven = true));
  return () => {
    if (!isProven) refuse();
  };
}
