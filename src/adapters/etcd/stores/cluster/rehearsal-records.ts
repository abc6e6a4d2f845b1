import type { z } from 'zod';
import { MOST_FAILURES, rehearsalParts, type ProxyRehearsal } from '../../../../domain/checks/rehearsal.js';
import { id, list, object, openChoice, sparse, text } from '../json-record.js';

export const proxyRehearsal = sparse(
  object({
    failures: list(
      object({
        part: openChoice(rehearsalParts, 'The part of the rehearsal.'),
        member: text(128, 'The member that was tried. Empty if the failure concerns this host alone.'),
        about: text(200, 'What was tried, such as a role and a database. May be empty.'),
        why: text(400, 'The error.'),
      }),
      MOST_FAILURES,
      'What a failover would need, and does not work from this host.',
    ),
    answers: id('The last `rehearsal` of a pause request that the proxy has carried out.').optional(),
  }),
  'answers',
) satisfies z.ZodType<ProxyRehearsal>;
