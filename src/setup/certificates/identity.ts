import { X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';
import { hostname } from 'node:os';
import {
  DATABASE_HOST,
  isRenewalDue,
  isValid,
  signerIn,
  newKey,
  publicKeyOf,
  selfSigned,
  sign,
  type Authority,
  type Subject,
} from './certificates.js';
import { canonicalHost } from '../../domain/address.js';
import { readTomlFile } from '../../config/files.js';
import { options } from '../../config/options.js';
import { singleAddresses } from '../../adapters/pgbouncer/listen-addr.js';
import { allOwnAddresses, type Host } from '../host.js';
import { places } from '../places.js';
import { groupReadable, worldReadable, onlyJoinService, onlyPostgres, type System } from '../system.js';
import { localVip } from '../programs/virtual-address.js';
import { certificatesOfPem, hasIssued } from '../../util/crypto/chains.js';

/**
 * Returns the private key of this host, and creates it on first use. The key never leaves this host, and stays the same
 * if the certificate is renewed.
 */
export async function ownKey(system: System): Promise<string> {
  const known = await system.read(places.key);
  if (known !== undefined) return known;
  const key = newKey();
  await system.write(places.key, key, groupReadable);
  return key;
}

/**
 * Returns the names and addresses for the certificate of a database host. The list has all addresses of this host,
 * because etcd accepts a peer only if the peer's certificate lists the source address of the connection.
 */
function databaseSubject({ name, address }: Host, further: readonly string[]): Subject {
  const names = [
    address,
    ...allOwnAddresses(),
    '127.0.0.1',
    '::1',
    'localhost',
    name,
    hostname(),
    localVip() ?? address,
    ...further,
  ];
  return { commonName: DATABASE_HOST, addresses: [...new Set(names)] };
}

/**
 * Issues and installs the certificate of this database host. Every database host can do this itself, because it has the
 * key of the certificate authority. An existing certificate is kept until it is due for renewal, lacks a name, or is
 * from another CA.
 * @param isForced issues a new certificate in any case
 * @returns whether a new certificate was issued
 */
export async function signOwnCertificate(
  system: System,
  authority: Authority,
  host: Host,
  signal: AbortSignal,
  isForced = false,
): Promise<boolean> {
  const known = await system.read(places.postgresCert);
  const storedName = (await system.read(places.dnsName))?.trim() ?? '';
  const dnsName = host.dnsName ?? storedName;
  const further = [
    // A second run of the setup may have another address.
    ...(isIP(host.address) !== 0 ? [host.address] : []),
    ...(dnsName.match(/\S+/g) ?? []),
    ...((await system.read(places.names))?.match(/\S+/g) ?? []),
    ...(await listenAddresses(system, signal)),
  ];
  const bridge = (await system.read(places.bridge)) ?? '';
  const chain = bridge !== '' && isValid(bridge, Date.now()) ? bridge : '';
  const ofDaemons = (await system.read(places.cert)) ?? '';
  const isCurrent = (text: string): boolean => {
    const [own] = certificatesOfPem(text);
    const names = namesIn(text);
    return (
      own !== undefined &&
      !isRenewalDue(text, Date.now()) &&
      [...further, localVip()].every((name) => name === undefined || names.includes(name)) &&
      hasIssued(new X509Certificate(signerIn(authority)), own) &&
      text === ofDaemons + chain
    );
  };
  const isNewName = dnsName !== storedName;
  if (!isForced && !isNewName && known !== undefined && isCurrent(known)) return false;
  const key = await ownKey(system);
  const cert = await sign(authority, publicKeyOf(key), databaseSubject(host, further), signal, known);
  if (isNewName) await system.write(places.dnsName, `${dnsName}\n`, worldReadable);
  await system.write(places.ca, authority.cert, worldReadable);
  await system.write(places.caKey, authority.key, onlyJoinService);
  await system.write(places.cert, cert, worldReadable);
  await system.write(places.postgresKey, key, onlyPostgres);
  // Write `postgresCert` last, because this function returns early once that file is up to date. With this order, an
  // interrupted run does no harm: the next run writes all files again.
  await system.write(places.postgresCert, cert + chain, worldReadable);
  return true;
}

function namesIn(cert: string | undefined): readonly string[] {
  return (
    certificatesOfPem(cert)[0]
      ?.subjectAltName?.split(', ')
      .map((entry) => canonicalHost(entry.replace(/^[^:]*:/, ''))) ?? []
  );
}

/** These may be absent while the certificate is made. */
async function listenAddresses(system: System, signal: AbortSignal): Promise<readonly string[]> {
  if ((await system.read(places.config)) === undefined) return [];
  const reading = options.listen.kind.readToml(
    (await readTomlFile(places.config, signal)).table['listen'] ?? [],
  );
  return reading.ok ? singleAddresses(reading.value) : [];
}

/**
 * Creates the certificate for the clients of PgBouncer on an application host, unless a valid one exists.
 * @param wanted names that it must have. It keeps those that it has.
 * @returns whether a new certificate was created
 */
export async function signLocalCertificate(
  system: System,
  signal: AbortSignal,
  wanted: readonly string[] = [],
): Promise<boolean> {
  const [cert, knownKey] = [await system.read(places.localCert), await system.read(places.localKey)];
  const known = namesIn(cert);
  const hasNames = wanted.every((name) => known.includes(name));
  if (cert !== undefined && knownKey !== undefined && hasNames && !isRenewalDue(cert, Date.now()))
    return false;
  const key = knownKey ?? newKey();
  await system.write(places.localKey, key, onlyPostgres);
  const further = [...new Set([...known, ...wanted])].filter(
    (name) => !['localhost', '127.0.0.1', '::1'].includes(name),
  );
  await system.write(places.localCert, await selfSigned(key, signal, further), worldReadable);
  return true;
}

/** The certificate authority of the cluster. Undefined if this is not a database host. */
export async function readAuthority(system: Pick<System, 'read'>): Promise<Authority | undefined> {
  const [cert, key] = [await system.read(places.ca), await system.read(places.caKey)];
  return cert === undefined || key === undefined ? undefined : { cert, key };
}
