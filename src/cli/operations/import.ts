import { randomBytes } from 'node:crypto';
import { importKeys } from '../../adapters/etcd/stores/keys.js';
import { forgetAccess, putAccess } from '../../adapters/etcd/stores/operations/import-store.js';
import { backupStoreOf } from '../../daemons/parts.js';
import { PgcmError } from '../../domain/errors.js';
import { readAccess } from '../../operations/import/access.js';
import type { Command, CommandContext } from '../context.js';
import { switchoverFlags } from '../switchover/switchover-flags.js';
import { flagsOf, request, requireOperator, unlessRefused, withCluster, type Opened } from './request.js';

const USAGE = 'usage: pgcm import check|copy URI [DATABASE...], or: pgcm import switch|back|finish|detach';

export const run: Command<'import'> = (context) => {
  const [action = '', uri] = context.words ?? [];
  const actions = uri === undefined ? ['switch', 'back', 'finish', 'detach'] : ['check', 'copy'];
  if (!actions.includes(action)) throw new PgcmError('usage', USAGE);
  return unlessRefused(
    context,
    withCluster(context, 'import', (opened) => act(context, opened)),
  );
};

async function act(context: CommandContext<'import'>, opened: Opened): Promise<number> {
  const {
    config,
    signal,
    flags: typed = new Set<string>(),
    words: [action = '', uri, ...databases] = [],
  } = context;
  const flags = [
    action,
    // In a configuration file, these would be a consent to every future import.
    ...flagsOf(config, 'one-way', 'accept-new-types', 'force').filter((name) => typed.has(name)),
    `max-pause:${config['max-pause']}`,
    ...switchoverFlags(
      config,
      [...typed].filter((name) => name !== 'force'),
    ),
  ];
  const wish = { kind: 'import', summary: `import ${action}`, flags };
  if (uri === undefined) return request(context, opened, wish);
  await requireOperator(config);
  const access = await readAccess({ uri, databases, passwordsFile: config['passwords-file'] }, signal);
  const target = importKeys.access + randomBytes(4).toString('hex');
  await putAccess(backupStoreOf(opened.etcd), target, access, signal);
  const status = await request(context, opened, {
    ...wish,
    summary: `${wish.summary} from ${access.source.host}`,
    target,
  });
  // The operation may have been refused before the primary saw it.
  await forgetAccess(opened.etcd, signal);
  return status;
}
