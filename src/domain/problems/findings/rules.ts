import { findings } from '../catalogue.js';
import type { ForeignText } from '../problem.js';

/** The copy of the access rules on each host. */
// prettier-ignore
export const ofRules = findings({
  'rules-outdated': {
    'rules-not-copied': (v: { host: string; error: ForeignText }) => [`PgBouncer may have outdated rules and roles: ${v.error.text}`,
      `pgcm proxy keeps trying. If the cause is unclear, run on ${v.host}: journalctl --unit pgcm-proxy`],
  },
});
