import type { Milliseconds } from '../domain/time.js';
import {
  byEnd,
  certificatesIn,
  describeCertificate,
  type HostCertificate,
  type HostReport,
} from '../domain/operations/upkeep.js';
import { valueOf, type Facts } from './observe.js';
import { finding, notice, type Finding } from '../domain/checks/finding.js';

/** Normally, pgcm renews a certificate much earlier. */
const EXPIRY_WARNING: Milliseconds = 30 * 24 * 3_600_000;

/** The rule of the alert PgcmClusterCertificateExpires. Replacing the CA needs every host, so it is announced earlier. */
const CA_NOTICE: Milliseconds = 2 * EXPIRY_WARNING;

/** Tools usually renew a short-lived certificate when a third of its life is left. */
const warningTime = ({ starts, expires }: HostCertificate): Milliseconds =>
  starts === undefined
    ? EXPIRY_WARNING
    : Math.min(EXPIRY_WARNING, (Date.parse(expires) - Date.parse(starts)) / 4);

/**
 * Every certificate in use, the earliest end first. What a running daemon shows counts more than the last report of its
 * host, because a host whose renewal has stopped may not report either.
 * @param shown the certificates of the failover API
 * @param authority the end of the CA in this host's own file
 */
export function allCertificates(
  facts: Facts,
  shown: readonly Omit<HostCertificate, 'kind'>[],
  authority: Date | undefined,
): readonly HostCertificate[] {
  const proxies = (valueOf(facts.proxies)?.proxies ?? []).flatMap(({ id, certificateExpires: expires }) =>
    expires === undefined ? [] : [{ host: id, expires }],
  );
  const live = byEnd([...shown, ...proxies].map((one) => ({ ...one, kind: 'host' as const })));
  const reported = certificatesIn((facts.hosts && valueOf(facts.hosts)) ?? []);
  const own =
    authority === undefined ? [] : [{ kind: 'ca' as const, host: '', expires: authority.toISOString() }];
  const authorities = byEnd([...reported.filter(({ kind }) => kind === 'ca'), ...own]).slice(0, 1);
  const others = new Map<string, HostCertificate>();
  for (const one of [...live, ...reported.filter(({ kind }) => kind !== 'ca')])
    if (!others.has(`${one.kind} ${one.host}`)) others.set(`${one.kind} ${one.host}`, one);
  return byEnd([...authorities.map((one) => ({ ...one, host: '' })), ...others.values()]);
}

export function expiryProblems(all: readonly HostCertificate[], now: number): readonly Finding[] {
  const endsWithin = ({ expires }: HostCertificate, span: Milliseconds): boolean =>
    Date.parse(expires) < now + span;
  return all
    .filter((one) => endsWithin(one, one.kind === 'ca' ? CA_NOTICE : warningTime(one)))
    .map((one) => {
      const text = `${describeCertificate(one)} ${Date.parse(one.expires) < now ? 'expired' : 'expires'} on ${one.expires.slice(0, 10)}`;
      return (endsWithin(one, warningTime(one)) ? finding : notice)('certificate', '', text, wayOut(one));
    });
}

export function siteFileProblems(hosts: readonly HostReport[]): readonly Finding[] {
  return hosts.flatMap(({ name, clientTlsProblem, shutDown }) => {
    if (clientTlsProblem === undefined || shutDown !== undefined) return [];
    const text = `${name} keeps its last good certificate for clients, because the files cannot be used: ${clientTlsProblem}`;
    return finding('certificate-files', '', text, replaceSiteFiles(name));
  });
}

/** Members that lack the site's certificate while others have it. A virtual address can lead any client to them. */
export async function missingSiteCertificates(
  hosts: readonly HostReport[],
  members: readonly { readonly name: string }[],
  hasVip: () => Promise<boolean | undefined>,
): Promise<readonly Finding[]> {
  const reports = hosts.filter((host) => members.some(({ name }) => name === host.name));
  const lacking = reports.filter(({ certificates }) => !certificates.some(({ kind }) => kind === 'clients'));
  if (lacking.length === 0 || lacking.length === reports.length) return [];
  const report = (await hasVip()) === true ? finding : notice;
  return lacking.map(({ name }) =>
    report(
      'certificate',
      '',
      `${name} lacks your certificate for clients, which other database hosts show. Clients that trust only your CA cannot connect there`,
      `run on ${name}: pgcm certificates clients --client-tls-cert FILE --client-tls-key FILE`,
    ),
  );
}

const replaceSiteFiles = (host: string): string =>
  `replace the files of client-tls-cert and client-tls-key, and run on ${host}: pgcm certificates clients`;

function wayOut({ kind, host }: HostCertificate): string {
  if (kind === 'ca')
    return 'if pgcm init created the cluster, run on a database host: pgcm certificates replace-ca';
  if (kind === 'clients') return replaceSiteFiles(host);
  if (kind === 'server')
    return 'pgcm does not renew it: see "A certificate of your own" in docs/certificates.md';
  return `if pgcm created this certificate, run on ${host}: systemctl start pgcm-renew && journalctl --unit pgcm-renew`;
}
