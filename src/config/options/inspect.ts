import { text } from '../kinds.js';
import { option, optionalText } from './declare.js';

/** The options of `pgcm logs`. */
export const inspectOptions = {
  since: option({
    kind: text({ empty: 'refused' }, 'TIME'),
    default: '10m',
    commands: ['logs'],
    explain:
      'Where the logs begin: how long ago, such as 2h, or a time, such as 03:00 or "2030-01-31 03:00 UTC".',
  }),
  until: optionalText('TIME', { commands: ['logs'], explain: 'Where the logs end, in the same forms.' }),
} as const;
