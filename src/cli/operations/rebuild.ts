import type { Command } from '../context.js';
import { flagsOf, request, requireWords, withCluster } from './request.js';

export const run: Command<'rebuild'> = async (context) => {
  const { config, flags, words: members = [] } = context;
  requireWords(members, [1, 1], 'pgcm rebuild MEMBER');
  // A line in a file is no consent.
  const consent = flags?.has('discard-data') === true ? flagsOf(config, 'discard-data') : [];
  const wish = {
    kind: 'rebuild',
    summary: `rebuild ${members.join('')}`,
    members,
    flags: [...flagsOf(config, 'force', 'use-backup'), ...consent],
  };
  return withCluster(context, 'rebuild', (opened) => request(context, opened, wish));
};
