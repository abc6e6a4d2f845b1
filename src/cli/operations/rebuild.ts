import type { Command } from '../context.js';
import { request, requireWords, withCluster, type Wish } from './request.js';

export const run: Command<'rebuild'> = async (context) => {
  const { config, flags, words: members = [] } = context;
  requireWords(members, [1, 1], 'pgcm rebuild MEMBER');
  const wish: Wish = {
    kind: 'rebuild',
    summary: `rebuild ${members.join('')}`,
    members,
    isForced: config.force,
    usesBackup: config['use-backup'],
    // In a configuration file, this would be a consent to every future rebuild.
    discardsData: config['discard-data'] && flags?.has('discard-data') === true,
  };
  return withCluster(context, 'rebuild', (opened) => request(context, opened, wish));
};
