import { X509Certificate } from 'node:crypto';
import { hostname } from 'node:os';
import {
  DATABASE_HOST,
  isRenewalDue,
  newKey,
  publicKeyOf,
  selfSigned,
  sign,
  type Authority,
  type Subject,
} from './certificates.js';
import { ownAddresses, type Host } from './host.js';
import { places } from './places.js';
import { groupReadable, worldReadable, onlyJoinService, onlyPostgres, type System } from './system.js';
import { localVip } from './virtual-address.js';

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
function databaseSubject({ name, address }: Host): Subject {
  const names = [
    address,
    ...ownAddresses(),
    '127.0.0.1',
    'localhost',
    name,
    hostname(),
    localVip() ?? address,
  ];
  return { commonName: DATABASE_HOST, addresses: [...new Set(names)] };
}

/**
 * Issues and installs the certificate of this database host. Every database host can do this itself, because it has the
 * key of the certificate authority. An existing certificate is kept until it is due for renewal, or lacks
 * the virtual address.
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
  const known = isForced ? undefined : await system.read(places.postgresCert);
  const vip = localVip();
  const hasVip = (cert: string): boolean =>
    vip === undefined || new X509Certificate(cert).checkIP(vip) === vip;
  if (known !== undefined && !isRenewalDue(known, Date.now()) && hasVip(known)) return false;
  const key = await ownKey(system);
  const cert = await sign(authority, publicKeyOf(key), databaseSubject(host), signal);
  await system.write(places.ca, authority.cert, worldReadable);
  await system.write(places.caKey, authority.key, onlyJoinService);
  await system.write(places.cert, cert, worldReadable);
  await system.write(places.postgresKey, key, onlyPostgres);
  // Write `postgresCert` last, because this function returns early once that file is up to date. With this order, an
  // interrupted run does no harm: the next run writes all files again.
  await system.write(places.postgresCert, cert, worldReadable);
  return true;
}

/**
 * Creates the certificate for the clients of PgBouncer on an application host, unless a valid one exists.
 * @returns whether a new certificate was created
 */
export async function signLocalCertificate(system: System, signal: AbortSignal): Promise<boolean> {
  const [cert, knownKey] = [await system.read(places.localCert), await system.read(places.localKey)];
  if (cert !== undefined && knownKey !== undefined && !isRenewalDue(cert, Date.now())) return false;
  const key = knownKey ?? newKey();
  await system.write(places.localKey, key, onlyPostgres);
  await system.write(places.localCert, await selfSigned(key, signal), worldReadable);
  return true;
}

/** The certificate authority of the cluster. Undefined if this is not a database host. */
export async function readAuthority(system: Pick<System, 'read'>): Promise<Authority | undefined> {
  const [cert, key] = [await system.read(places.ca), await system.read(places.caKey)];
  return cert === undefined || key === undefined ? undefined : { cert, key };
}
