import type { Command } from '../context.js';
import { flagsOf, request, requireWords, withCluster } from './request.js';

export const run: Command<'rebuild'> = async (context) => {
  const { config, words: members = [] } = context;
  requireWords(members, [1, 1], 'pgcm rebuild MEMBER');
  const wish = {
    kind: 'rebuild',
    summary: `rebuild ${members.join('')}`,
    members,
    flags: flagsOf(config, 'force', 'use-backup'),
  };
  return withCluster(context, 'rebuild', (opened) => request(context, opened, wish));
};
