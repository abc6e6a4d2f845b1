import {
  date,
  JsonRecord,
  choice,
  count,
  list,
  object,
  text,
} from '../../adapters/etcd/stores/json-record.js';
import { TOKEN_LIFETIME, withToken } from '../../setup/join/tokens.js';
import type { Step } from '../../setup/steps.js';
import type { CommandContext, CommandOutput } from '../context.js';

/** What `pgcm init`, `join` and `token` print with --json. */

const invitation = object({
  token: text(100, 'The token, for `--token-file` or `PGCM_TOKEN`.'),
  kind: choice(['database', 'app'], 'An `app` token admits only application hosts.'),
  via: text(256, 'The address to give to `pgcm join`. Only this host knows the token.'),
  hosts: count('How many hosts may join with it.'),
  expires: date('When the token stops working.'),
  command: text(10_000, 'The whole command for a shell on the new host.'),
});

export const tokenResult = new JsonRecord('token', 20_000, invitation);

export const setupResult = new JsonRecord(
  'result of a setup',
  200_000,
  object({
    result: choice(['done', 'planned'], '`planned` after `--dry-run`.'),
    name: text(256, 'The name of this host in the cluster.'),
    address: text(256, 'Its IP address.'),
    kind: choice(['database', 'app', 'witness'], 'What kind of host it is.'),
    steps: list(text(1_000, ''), 100, 'What the command has done, or would do.'),
    tokens: object({
      database: invitation.meta({ description: 'For database hosts and witnesses.' }),
      app: invitation.meta({ description: 'For application hosts.' }),
    })
      .meta({ description: 'Only after `pgcm init`: one token for each kind of host.' })
      .optional(),
  }),
);

type SetupResult = Parameters<typeof setupResult.serialise>[0];

export type Invitation = Parameters<typeof tokenResult.serialise>[0];

/**
 * @param create makes the token
 * @param flags further options of `pgcm join`, each after a blank
 */
export async function invite(
  { kind, via, hosts }: Pick<Invitation, 'kind' | 'via' | 'hosts'>,
  create: (flags: readonly string[]) => Promise<string>,
  flags = '',
): Promise<Invitation> {
  const expires = new Date(Date.now() + TOKEN_LIFETIME).toISOString();
  const token = await create(['--hosts', String(hosts), `--app=${kind === 'app'}`]);
  const command = withToken(token, `pgcm join ${via}${flags}`) + (kind === 'app' ? ' --app' : '');
  return { token, kind, via, hosts, expires, command };
}

type Context = Pick<CommandContext<'init' | 'join' | 'token'>, 'config' | 'flags' | 'stdout' | 'stderr'>;

/** Only the flag counts. A `json` in the file or the environment was meant for other commands, before these had it. */
export const wantsJson = ({ config, flags }: Context): boolean => config.json && flags?.has('json') === true;

/** With --json, the text for people goes to stderr. */
export const textOutput = (context: Context): CommandOutput =>
  wantsJson(context) ? context.stderr : context.stdout;

export function printResult(
  context: Context,
  result: Omit<SetupResult, 'steps' | 'tokens'>,
  steps: readonly Pick<Step, 'what'>[],
  tokens?: SetupResult['tokens'],
): void {
  if (wantsJson(context))
    context.stdout.write(
      `${setupResult.serialise({ ...result, tokens, steps: steps.map(({ what }) => what) })}\n`,
    );
}
