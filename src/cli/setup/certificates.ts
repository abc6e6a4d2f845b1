import { isIP } from 'node:net';
import { domainToASCII } from 'node:url';
import { canonicalHost, isAddress, quote } from '../../domain/address.js';
import { PgcmError } from '../../domain/errors.js';
import {
  CERTIFICATE_NAME,
  EtcdCertificateStore,
  MOST_NAMES,
} from '../../adapters/etcd/stores/hosts/certificate-store.js';
import { EtcdHostReports } from '../../adapters/etcd/stores/hosts/host-reports.js';
import { externalEtcdSettings } from '../../setup/programs/external-etcd.js';
import { readAuthority } from '../../setup/certificates/identity.js';
import { renewNow } from '../../setup/certificates/renew-now.js';
import { System } from '../../setup/system.js';
import { replaceAuthority } from '../../operations/upkeep/replace-ca.js';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import type { Command, CommandContext } from '../context.js';
import { requireRoot } from './setup.js';
import { setSiteCertificate } from './site-certificate.js';
import { columns } from '../text/format.js';
import { connected } from '../connected.js';

type Context = CommandContext<'certificates'>;

const USAGE =
  'usage: pgcm certificates [list | names NAME... | names --remove | clients [--client-tls-cert FILE --client-tls-key FILE | --remove] | replace-ca [--ca-cert FILE --ca-key FILE]]';

export const run: Command<'certificates'> = async (context) => {
  const { config, log, signal, stdout, words: [action = 'list', ...words] = [] } = context;
  const hasFiles = config['ca-cert'] !== '' || config['ca-key'] !== '';
  const hasSiteFiles =
    context.flags?.has('client-tls-cert') === true || context.flags?.has('client-tls-key') === true;
  if (hasSiteFiles && (action !== 'clients' || config.remove)) throw new PgcmError('usage', USAGE);
  if (action === 'clients' && words.length === 0 && !hasFiles) return setSiteCertificate(context);
  const isValid =
    action === 'names'
      ? words.length > 0 !== config.remove && !hasFiles
      : words.length === 0 && !config.remove && (action === 'replace-ca' || (action === 'list' && !hasFiles));
  if (!isValid) throw new PgcmError('usage', USAGE);
  const withEtcd = <T>(work: (etcd: Etcd) => Promise<T>): Promise<T> => connected(context, work);
  if (action === 'list') return withEtcd((etcd) => list(etcd, context));
  const names = [...new Set(words.flatMap((word) => word.match(/[^\s,]+/g) ?? []).map(nameIn))];
  requireRoot(`certificates ${action}`);
  const system = new System(signal);
  const authority = await readAuthority(system);
  if (authority === undefined)
    throw new PgcmError(
      'refused',
      'certificates can be changed only on a database host of pgcm init or pgcm join. Run the command there',
    );
  if (action === 'names') return withEtcd((etcd) => setNames(etcd, system, names, context));
  await replaceAuthority({
    system,
    authority,
    withEtcd,
    log,
    signal,
    masterKey: config['etcd-postgres-master-key'],
    // In a configuration file, this option is meant for pgcm failover.
    isForced: config.force && context.flags?.has('force') === true,
    isDryRun: config['dry-run'],
    isExternalEtcd: externalEtcdSettings(config) !== undefined,
    files: hasFiles ? { cert: config['ca-cert'], key: config['ca-key'] } : undefined,
    say: (text) => stdout.write(`${text}\n`),
  });
  return 0;
};

function nameIn(word: string): string {
  if (word.includes(':') && isAddress(canonicalHost(word))) return canonicalHost(word);
  const [, wildcard = '', rest = ''] = /^(\*\.)?(.*?)\.?$/.exec(word) ?? [];
  const isNumeric = /^[\d.]+$/.test(rest);
  const name = wildcard + (isNumeric || /[^\p{L}\p{N}._-]/u.test(rest) ? rest : domainToASCII(rest));
  if (CERTIFICATE_NAME.test(name) && (!isNumeric || isIP(name) === 4)) return name;
  throw new PgcmError('usage', `${quote(word)} is neither a DNS name nor an IP address`);
}

async function list(etcd: Etcd, { signal, stdout }: Context): Promise<number> {
  const rows = (await new EtcdHostReports(etcd).list(signal)).flatMap(({ name, certificates }) =>
    certificates.map(({ kind, expires }) => [name, kind, expires.slice(0, 10)]),
  );
  const names = (await new EtcdCertificateStore(etcd).names(signal)) ?? [];
  const table =
    rows.length === 0
      ? ['No host reports its certificates. Only hosts of pgcm init and pgcm join do.']
      : columns(['HOST', 'CERTIFICATE', 'VALID UNTIL'], rows);
  stdout.write(`${table.join('\n')}\n${names.length === 0 ? '' : `\nFurther names: ${names.join(', ')}\n`}`);
  return 0;
}

async function setNames(
  etcd: Etcd,
  system: System,
  names: readonly string[],
  { config, signal, stdout }: Context,
): Promise<number> {
  if (names.length > MOST_NAMES)
    throw new PgcmError('usage', `a certificate can have ${MOST_NAMES} further names at most`);
  const store = new EtcdCertificateStore(etcd);
  const dropped = ((await store.names(signal)) ?? []).filter((name) => !names.includes(name));
  const change = `${names.length === 0 ? 'no further names' : `these further names: ${names.join(', ')}`}${dropped.length === 0 ? '' : `. They lose ${dropped.join(', ')}`}`;
  if (config['dry-run']) {
    stdout.write(`The certificates of the database hosts would get ${change}.\n`);
    return 0;
  }
  await store.setNames(names, signal);
  await renewNow(system);
  stdout.write(
    `The certificates of the database hosts get ${change}.\nThe other hosts follow within 5 minutes. To do it now, run there: systemctl start pgcm-renew\n`,
  );
  return 0;
}
