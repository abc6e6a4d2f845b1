import { describeCertificate, type HostCertificate } from '../../operations/upkeep.js';
import { findings } from '../catalogue.js';
import type { ForeignText } from '../problem.js';
import { RESTART_PENDING, type Names } from './phrases.js';

const EXPOSED = 'PostgreSQL runs from the files of its package, so an update of that package can break it';
const SORT_ORDER = 'see "Sort order" in docs/updates.md';

const restart = ({ isNative }: { isNative: boolean }): string =>
  isNative ? RESTART_PENDING : 'restart PostgreSQL on the standbys, and then run: pgcm failover';

const replaceSiteFiles = (host: string): string =>
  `replace the files of client-tls-cert and client-tls-key, and run on ${host}: pgcm certificates clients`;

function renewal({ kind, host }: HostCertificate): string {
  if (kind === 'ca')
    return 'if pgcm init created the cluster, run on a database host: pgcm certificates replace-ca';
  if (kind === 'clients') return replaceSiteFiles(host);
  if (kind === 'server')
    return 'pgcm does not renew it: see "A certificate of your own" in docs/certificates.md';
  return `if pgcm created this certificate, run on ${host}: systemctl start pgcm-renew && journalctl --unit pgcm-renew`;
}

const ending = (one: HostCertificate, verb: string): string =>
  `${describeCertificate(one)} ${verb} on ${one.expires.slice(0, 10)}`;

/** Updates of the operating system, and certificates. */
// prettier-ignore
export const care = findings({
  'mixed-program': { 'program-replaced': (v: { isNative: boolean }) => ["an update has replaced PostgreSQL's files under the running server, so functions and replication can fail", restart(v)] },
  'exposed-program': {
    'program-exposed': (v: { isNative: boolean }) => [EXPOSED, restart(v)],
    'program-not-copied': () => [`${EXPOSED}. pgcm could make no copy`,
      'to see why, run there: journalctl --unit pgcm-supervise'],
  },
  'old-code': {
    'old-services': (v: { units: Names; mayReconnect: boolean }) => [`these services still run the code from before an update: ${v.units.join(', ')}`,
      RESTART_PENDING + (v.mayReconnect ? ', when the clients of PgBouncer may reconnect once' : '')],
    'old-postgres-runs': (_: undefined, members) => [`PostgreSQL, an extension or a library was updated, but the old version still runs on ${members}. Run: pgcm restart --pending`],
  },
  'sort-order': {
    'primary-sorts-otherwise': (v: { libraries: string }) => [`the primary's host has ${v.libraries}, so its indexes can give wrong answers`, SORT_ORDER],
    'standby-sorts-otherwise': (v: { libraries: string }) => [`this member sorts text with ${v.libraries}, so it gets no readers`, SORT_ORDER],
  },
  'stale-indexes': { 'indexes-sorted-otherwise': (v: { databases: Names }) => [`the indexes in these databases were built with another sort order, and can give wrong answers: ${v.databases.join(', ')}`,
    `rebuild them: ${SORT_ORDER}`] },
  turn: { 'host-has-turn': (v: { work: string }, host) => [`${host} ${v.work}. Other jobs wait until it works again, or has made no progress for 10 minutes`] },
  'ca-change': { 'ca-being-replaced': (v: { errors: readonly { host: string; error: ForeignText }[] }) => [['the CA is being replaced', ...v.errors.map(({ host, error }) => `${host}: ${error.text}`)].join('. '),
    'to watch that, run: pgcm certificates replace-ca. To cancel it: pgcm cancel replace-ca'] },
  certificate: {
    'certificate-expires': (one: HostCertificate) => [ending(one, 'expires'), renewal(one)],
    'certificate-expired': (one: HostCertificate) => [ending(one, 'expired'), renewal(one)],
    'site-certificate-missing': (_: undefined, host) => [`${host} lacks your certificate for clients, which other database hosts show. Clients that trust only your CA cannot connect there`,
      `run on ${host}: pgcm certificates clients --client-tls-cert CERT_FILE --client-tls-key KEY_FILE`],
  },
  'certificate-files': { 'site-certificate-unusable': (v: { error: ForeignText }, host) => [`${host} keeps its last good certificate for clients, because the files cannot be used: ${v.error.text}`, replaceSiteFiles(host)] },
});
