import { randomBytes } from 'node:crypto';
import { importKeys } from '../../adapters/etcd/stores/keys.js';
import { forgetAccess, putAccess } from '../../adapters/etcd/stores/operations/import-store.js';
import { backupStoreOf } from '../../daemons/parts.js';
import { PgcmError } from '../../domain/errors.js';
import { readAccess } from '../../operations/import/source/access.js';
import type { Command, CommandContext } from '../context.js';
import { request, requireOperator, unlessRefused, withCluster, type Opened, type Wish } from './request.js';
import type { ImportAction } from '../../domain/operations/requests.js';
import { admitAppToImport } from '../rules/imported.js';
import { unforcedOptionsOf } from '../switchover/switchover-flags.js';

const USAGE = 'usage: pgcm import check|copy URI [DATABASE...], or: pgcm import switch|back|finish|detach';

export const run: Command<'import'> = (context) => {
  const [word, uri] = context.words ?? [];
  const actions: readonly ImportAction[] =
    uri === undefined ? ['switch', 'back', 'finish', 'detach'] : ['check', 'copy'];
  const action = actions.find((one) => one === word);
  if (action === undefined) throw new PgcmError('usage', USAGE);
  return unlessRefused(
    context,
    withCluster(context, 'import', (opened) => act(context, opened, action)),
  );
};

async function act(context: CommandContext<'import'>, opened: Opened, action: ImportAction): Promise<number> {
  const { config, signal, stdout, stderr, flags, words: [, uri, ...databases] = [] } = context;
  // In a configuration file, these would be a consent to every future import.
  const isTyped = (
    name: 'one-way' | 'accept-new-types' | 'accept-differences' | 'accept-functions' | 'sql' | 'force',
  ): boolean => config[name] && flags?.has(name) === true;
  const wish: Wish = {
    kind: 'import',
    summary: `import ${action}`,
    action,
    target: undefined,
    isOneWay: isTyped('one-way'),
    acceptsNewTypes: isTyped('accept-new-types'),
    acceptsDifferences: isTyped('accept-differences'),
    acceptsFunctions: isTyped('accept-functions'),
    wantsScript: isTyped('sql'),
    isForced: isTyped('force'),
    maxPause: config['max-pause'],
    switchoverOptions: unforcedOptionsOf(config, flags),
  };
  if (wish.wantsScript && action !== 'check')
    throw new PgcmError('usage', '--sql is only for pgcm import check');
  const isReal = !config['dry-run'];
  // The command that has begun the copy may not have seen its end.
  const admitted = action === 'switch' && isReal ? await admitAppToImport(context, opened) : 0;
  if (admitted !== 0) return admitted;
  if (uri === undefined) return request(context, opened, wish);
  await requireOperator(config);
  const warn = (text: string): void => stderr.write(`Note: ${text}.\n`);
  const access = await readAccess({ uri, databases, warn, passwordsFile: config['passwords-file'] }, signal);
  const target = importKeys.access + randomBytes(4).toString('hex');
  await putAccess(backupStoreOf(opened.etcd), target, access, signal);
  const printsScript = wish.wantsScript && !config.json;
  const status = await request(printsScript ? { ...context, stdout: stderr } : context, opened, {
    ...wish,
    summary: `${wish.summary} from ${access.source.host}`,
    target,
  });
  // The operation may have been refused before the primary saw it.
  await forgetAccess(opened.etcd, signal);
  if (action === 'copy' && isReal && status === 0) return admitAppToImport(context, opened);
  if (printsScript) {
    const { operations = [] } = await opened.coordination.read(signal);
    for (const one of operations)
      if (one.kind === 'import' && one.target === target && one.script)
        stdout.write(`${one.script.join('\n')}\n`);
  }
  return status;
}
