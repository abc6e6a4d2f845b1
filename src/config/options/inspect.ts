import { text } from '../kinds.js';
import { byCommand, option, optionalText } from './declare.js';

/** The options of `pgcm logs`. */
export const inspectOptions = {
  since: option({
    kind: text({ empty: 'refused' }, 'TIME'),
    default: '10m',
    commands: ['logs', 'restore'],
    ...byCommand({
      logs: 'Where the logs begin: how long ago, such as 2h, or a time, such as 03:00 or "2030-01-31 03:00 UTC".',
      restore: 'How far back --list-drops looks. It counts only as a flag. Without that, it is one hour.',
    }),
  }),
  until: optionalText('TIME', { commands: ['logs'], explain: 'Where the logs end, in the same forms.' }),
} as const;
