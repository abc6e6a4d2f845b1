import { whyNoServiceName } from '../../domain/cluster/services.js';
import { PgcmError } from '../../domain/errors.js';
import type { Command, CommandContext } from '../context.js';
import { requireOperator, requireWords, unlessRefused, withCluster } from '../operations/request.js';
import { add } from './add.js';
import type { DatabaseRun } from './cluster.js';
import { list } from './list.js';
import { appendPasswords } from '../../util/files/password-file.js';
import { renew } from './renew.js';
import { retire } from './retire.js';
import { rotate } from './rotate.js';

export const run: Command<'database'> = async (context) => {
  const { config } = context;
  const work = actionOf(context);
  if (config['cluster-manager'] !== 'native')
    throw new PgcmError(
      'usage',
      'pgcm database needs a cluster from pgcm init. In this one, use psql on the primary',
    );
  const perform = async (): Promise<number> => {
    await requireOperator(config);
    const makesPasswords = ['add', 'rotate'].includes(context.words?.[0] ?? '') && !config['dry-run'];
    if (makesPasswords && config['passwords-file'] !== '')
      await appendPasswords(config['passwords-file'], []);
    return withCluster(context, 'settings', (opened) => work({ ...opened, context }));
  };
  return unlessRefused(context, perform());
};

/** @throws PgcmError `usage` */
function actionOf({
  words = [],
  config,
  flags,
}: CommandContext<'database'>): (run: DatabaseRun) => Promise<number> {
  const [action, ...names] = words;
  switch (action) {
    case 'add': {
      requireWords(names, [1, Infinity], 'pgcm database add NAME...');
      const why = names.map(whyNoServiceName).find((one) => one !== undefined);
      if (why !== undefined) throw new PgcmError('usage', why);
      // An unset variable in a script must not leave the database open to all networks.
      if (flags?.has('network') === true && config.network.length === 0)
        throw new PgcmError('usage', '--network is empty. Name a network, or leave the option out');
      return (opened) => add(opened, [...new Set(names)]);
    }
    case 'list':
      requireWords(names, [0, 0], 'pgcm database list');
      return list;
    case 'rotate':
    case 'retire': {
      requireWords(names, [1, 1], `pgcm database ${action} ROLE`);
      const [role = ''] = names;
      if (/\p{Cc}/u.test(role))
        throw new PgcmError('usage', `${JSON.stringify(role)} is not the name of a role`);
      return (opened) => (action === 'rotate' ? rotate : retire)(opened, role);
    }
    case 'renew':
      requireWords(names, [1, Infinity], 'pgcm database renew NAME...');
      return (opened) => renew(opened, [...new Set(names)]);
    default:
      throw new PgcmError(
        'usage',
        'usage: pgcm database add|list|rotate|retire|renew. See: pgcm database --help',
      );
  }
}
