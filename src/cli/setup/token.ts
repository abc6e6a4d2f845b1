import { getuid } from 'node:process';
import { PgcmError } from '../../domain/errors.js';
import { oneLine } from '../../domain/one-line.js';
import { unservable } from '../../setup/roles/left-out.js';
import { followVersion } from '../../setup/follow-version.js';
import { readAuthority } from '../../setup/certificates/identity.js';
import { places } from '../../setup/places.js';
import { System } from '../../setup/system.js';
import { Tokens } from '../../setup/join/tokens.js';
import type { Command, CommandContext } from '../context.js';
import { invite, tokenResult, wantsJson } from './results.js';
import { joinFlags, newToken, requireRoot, thisHost } from './setup.js';
import { whyNotServable } from '../../domain/cluster/host-logins.js';

/**
 * Creates a token for `pgcm join`. When root runs this command, it prints the complete `pgcm join` command line.
 * The token must be readable by the service that handles join requests, which runs as the system user `pgcm`. So root
 * does not create the token itself, but starts a second `pgcm token` process as that user.
 */
export const run: Command<'token'> = async (context) => {
  const { config, signal, stdout } = context;
  const { app, hosts } = config;
  const kind = app ? 'app' : 'database';
  const serves = servedBy(context);
  const system = new System(signal);
  if (getuid?.() === 0) {
    const { address } = await thisHost(config);
    await followVersion(system);
    for (const why of await unservable(system, serves ?? []))
      context.stderr.write(`Warning: ${oneLine(why)}.\n`);
    const invitation = await invite(
      { kind, via: address, hosts },
      (flags) => newToken(system, [...flags, ...(serves ?? []).map((role) => `--roles=${role}`)]),
      // A script that reads the text adds these options itself, and could not give them twice.
      stdout.isTerminal || wantsJson(context) ? await joinFlags(signal) : '',
    );
    stdout.write(`${wantsJson(context) ? tokenResult.serialise(invitation) : invitation.command}\n`);
    return 0;
  }
  if (wantsJson(context)) requireRoot('token');
  const authority = await readAuthority(system).catch(() => requireRoot('token'));
  if (authority === undefined) {
    throw new PgcmError(
      'refused',
      'this host is not a database host of a cluster. Run this command on a database host',
    );
  }
  const token = await new Tokens(places.tokens).create(authority.cert, { kind, hosts, serves }, Date.now());
  stdout.write(`${token}\n`);
  return 0;
};

/** Undefined without the option. An empty one, as from an unset variable, must not mean all ordinary roles. */
function servedBy({ config: { app, roles }, flags }: CommandContext<'token'>): readonly string[] | undefined {
  if (roles.length === 0 && flags?.has('roles') !== true) return undefined;
  if (!app)
    throw new PgcmError(
      'usage',
      '--roles needs --app. For a database host, run after its join: pgcm roles HOST ROLE...',
    );
  const wrong = roles.length === 0 ? 'name at least one role' : whyNotServable(roles);
  if (wrong !== undefined) throw new PgcmError('usage', `--roles: ${wrong}`);
  return roles;
}
