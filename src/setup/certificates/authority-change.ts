import { createPrivateKey, randomBytes } from 'node:crypto';
import { hostname } from 'node:os';
import { PgcmError } from '../../domain/errors.js';
import { wasCancelled, type CaChange } from '../../domain/operations/upkeep.js';
import { certificatesOfPem, hasIssued } from '../../util/crypto/chains.js';
import { derivedKey, seal, unseal } from '../../util/crypto/seal.js';
import { bridgeTo, type Authority } from './certificates.js';
import { places } from '../places.js';
import { onlyJoinService, worldReadable, type System } from '../system.js';

/** The files that a host has in each phase of `pgcm certificates replace-ca`. */

const PURPOSE = 'next authority';

export async function newChange(former: Authority, next: Authority, signal: AbortSignal): Promise<CaChange> {
  return {
    id: randomBytes(4).toString('hex'),
    phase: 'trust',
    former: former.cert,
    next: next.cert,
    key: seal(next.key, derivedKey(former.key, PURPOSE)),
    bridge: await bridgeTo(next, former, signal),
  };
}

export function trustedIn({ phase, former, next }: CaChange): string {
  return phase === 'trust' || phase === 'issue' ? `${former.trimEnd()}\n${next}` : next;
}

/** Whether this host still has the file that it wrote before `pgcm cancel`. */
export async function trustsCancelled(system: Pick<System, 'read'>, change: CaChange): Promise<boolean> {
  const before = trustedIn({ ...change, phase: 'trust', former: change.next, next: change.former });
  return wasCancelled(change) && (await system.read(places.ca)) === before;
}

export const needsNewCertificate = ({ phase }: CaChange): boolean => phase === 'issue' || phase === 'retire';

export function isIssuedBy(authority: string, cert: string | undefined): boolean {
  const [own] = certificatesOfPem(cert);
  return own !== undefined && certificatesOfPem(authority).some((issuer) => hasIssued(issuer, own));
}

const isKeyOf = (authority: string, key: string): boolean =>
  certificatesOfPem(authority).some((cert) => cert.checkPrivateKey(createPrivateKey(key)));

/** A restore of etcd can bring back a change that is long over. It must not take the host back to an earlier CA. */
export function isAbout({ phase, former, next }: CaChange, cert: string | undefined): boolean {
  return isIssuedBy(next, cert) || (phase !== 'done' && isIssuedBy(former, cert));
}

/** Writes the CA's files for the current phase. The host's own certificate follows from them. */
export async function followChange(system: Pick<System, 'read' | 'write'>, change: CaChange): Promise<void> {
  const { phase, next, bridge } = change;
  const [known, cert] = [await system.read(places.caKey), await system.read(places.cert)];
  if (!isAbout(change, cert)) return;
  const key =
    known === undefined || isKeyOf(next, known) ? known : unseal(change.key, derivedKey(known, PURPOSE));
  if (known !== undefined && (key === undefined || !isKeyOf(next, key)))
    throw new PgcmError(
      'refused',
      `${places.caKey} on ${hostname()} is not the key of the cluster's CA. Copy it from another database host`,
    );
  // Afterwards, the file is the administrator's again.
  const isOurs = phase !== 'done' || (await trustsCancelled(system, change));
  if (isOurs && (await system.read(places.ca)) !== trustedIn(change)) {
    await system.write(places.reloadPending, '', worldReadable);
    await system.write(places.ca, trustedIn(change), worldReadable);
  }
  if (key === undefined || phase === 'trust') return;
  if ((await system.read(places.bridge)) !== bridge) await system.write(places.bridge, bridge, worldReadable);
  if (key !== known) await system.write(places.caKey, key, onlyJoinService);
}
