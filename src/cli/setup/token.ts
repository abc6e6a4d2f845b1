import { getuid } from 'node:process';
import { PgcmError } from '../../domain/errors.js';
import { followVersion } from '../../setup/follow-version.js';
import { readAuthority } from '../../setup/certificates/identity.js';
import { places } from '../../setup/places.js';
import { System } from '../../setup/system.js';
import { Tokens } from '../../setup/join/tokens.js';
import type { Command } from '../context.js';
import { newToken, requireRoot, thisHost } from './setup.js';

/**
 * Creates a token for `pgcm join`. When root runs this command, it prints the complete `pgcm join` command line.
 * The token must be readable by the service that handles join requests, which runs as the system user `pgcm`. So root
 * does not create the token itself, but starts a second `pgcm token` process as that user.
 */
export const run: Command<'token'> = async ({ config, signal, stdout }) => {
  const { app, hosts } = config;
  const system = new System(signal);
  if (getuid?.() === 0) {
    const { address } = await thisHost(config);
    await followVersion(system);
    const token = await newToken(system, ['--hosts', String(hosts), ...(app ? ['--app'] : [])]);
    stdout.write(`pgcm join ${address} --token ${token}${app ? ' --app' : ''}\n`);
    return 0;
  }
  const authority = await readAuthority(system).catch(() => requireRoot('token'));
  if (authority === undefined) {
    throw new PgcmError(
      'refused',
      'this host is not a database host of a cluster. Run this command on a database host',
    );
  }
  const kind = app ? 'app' : 'database';
  stdout.write(`${await new Tokens(places.tokens).create(authority.cert, { kind, hosts }, Date.now())}\n`);
  return 0;
};
