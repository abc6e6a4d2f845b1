import { stageOf, type CaChange } from '../../domain/operations/upkeep.js';
import { isIssuedBy, needsNewCertificate, trustedIn } from '../../setup/certificates/authority-change.js';
import { UNIT as ETCD_UNIT } from '../../setup/programs/etcd.js';
import { places } from '../../setup/places.js';
import { renewNow } from '../../setup/certificates/renew-now.js';
import { certificatesOfPem } from '../../util/crypto/chains.js';
import { serverCertificate } from './certificate-ends.js';
import type { ThisHost } from './this-host.js';
import { DAEMONS, restartUnits, mainProcesses, requireMajorityWithout } from './units.js';
import { requireFreeTurn } from './turns.js';

/** For each stage, the main processes that ran when its files were in place. Only these need a restart. */
export type ProcessesAtStage = Map<string, ReadonlyMap<string, number>>;

/**
 * Takes this host through the current phase of a replacement of the CA. It is safe to repeat this.
 * @returns why the phase is not complete, or ''
 * @throws PgcmError while the restarts must wait
 */
export async function completePhase(
  host: ThisHost,
  change: CaChange,
  seen: ProcessesAtStage,
): Promise<string> {
  const { name, system } = host;
  // Only pgcm-renew.service writes certificates, so two processes never do that at once.
  if (!(await hasFiles(host, change))) await renewNow(system);
  if (!(await hasFiles(host, change)))
    return `its certificates are not in place yet. If this lasts, run on ${name}: journalctl --unit pgcm-renew`;
  const shown = needsNewCertificate(change) ? await serverCertificate(host) : undefined;
  if (shown !== undefined && !certificatesOfPem(shown).some((one) => isIssuedBy(change.next, one.toString())))
    return 'PostgreSQL still shows a certificate that the new CA has not signed. If this lasts, look at its log, and see "A certificate of your own" in docs/certificates.md';
  // etcd reads its own certificate for each connection, but the trusted CAs only when it starts.
  const units = [...(change.phase === 'issue' ? [] : [ETCD_UNIT]), ...DAEMONS];
  const now = await mainProcesses(system);
  const first = seen.get(stageOf(change)) ?? now;
  seen.set(stageOf(change), first);
  const due = units.filter((unit) => now.get(unit) !== 0 && now.get(unit) === first.get(unit));
  // A host that must wait takes no turn, so it keeps no other job out.
  await requireFreeTurn(host);
  if (due.includes(ETCD_UNIT)) await requireMajorityWithout(host, true);
  return restartUnits(host, due, true, 0);
}

async function hasFiles({ system, kind }: ThisHost, change: CaChange): Promise<boolean> {
  const cert = await system.read(kind === 'app' ? places.cert : places.postgresCert);
  return (
    (await system.read(places.ca)) === trustedIn(change) &&
    (!needsNewCertificate(change) || isIssuedBy(change.next, cert)) &&
    !(await system.exists(places.reloadPending))
  );
}
