import type { SiteRules } from '../../util/rules/site-rules.js';

/**
 * `pgcm create` writes rules that admit clients without TLS, because a setup by hand may have no certificate. Hosts from
 * `pgcm init` and `pgcm join` have one. Only those very lines change: a rule that the site has written is its own choice.
 */

const OPEN_REPLICATION = /^host {3}(replication {2}"replicator" {2}all {2}scram-sha-256)$/;
export const OPEN_CLIENTS = 'host   all          all                        all  scram-sha-256';

/** The last line keeps any later rule, which the open one has hidden so far, from admitting a client without TLS. */
const CLOSED_CLIENTS = [
  '# A client needs TLS, unless it is on this host.',
  'hostssl    all  all  all           scram-sha-256',
  'host       all  all  127.0.0.1/32  scram-sha-256',
  'host       all  all  ::1/128       scram-sha-256',
  'hostnossl  all  all  all           reject',
];

/** The numbers of the lines of pg_hba.conf that `withRequiredTls` replaces. */
export function openLines(hba: string): readonly number[] {
  return hba
    .split(/\r?\n/)
    .flatMap((line, at) => (line === OPEN_CLIENTS || OPEN_REPLICATION.test(line) ? [at + 1] : []));
}

export function withRequiredTls(hba: string, newline: string): string {
  return hba.replace(/^.+$/gm, (line) =>
    line === OPEN_CLIENTS ? CLOSED_CLIENTS.join(newline) : line.replace(OPEN_REPLICATION, 'hostssl  $1'),
  );
}

/** What the rules mean for remote clients after `withRequiredTls`. @param open the result of `openLines` */
export function rulesWithRequiredTls(site: SiteRules, open: readonly number[]): SiteRules {
  const rules = site.rules.flatMap((rule) =>
    open.includes(rule.line ?? 0)
      ? [
          { ...rule, type: 'hostssl' },
          { ...rule, type: 'hostnossl', method: 'reject' },
        ]
      : [rule],
  );
  return { ...site, rules };
}
