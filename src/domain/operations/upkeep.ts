import type { Milliseconds } from '../time.js';
import type { ProgramVersions } from '../checks/versions.js';

/** What `pgcm upkeep` does as root on each host of `pgcm init` and `pgcm join`, and what it reports. */

/**
 * - `ca`: the certificate authority.
 * - `host`: the certificate with which pgcm and etcd identify the host.
 * - `server`: the site's own certificate for PostgreSQL, which a takeover has kept.
 * - `localhost`: the one for the clients of PgBouncer on an application host.
 * - `clients`: the site's own certificate for the clients of PgBouncer.
 */
export const certificateKinds = ['ca', 'host', 'server', 'localhost', 'clients'] as const;

export interface CertificateEnd {
  readonly kind: (typeof certificateKinds)[number] | 'unknown';
  /** An RFC 3339 timestamp. */
  readonly expires: string;
  /** Only for `clients`, unless its chain ends first. */
  readonly starts?: string | undefined;
}

export interface HostReport {
  readonly name: string;
  readonly certificates: readonly CertificateEnd[];
  /** Why the files of the site's certificate for clients cannot be used. */
  readonly clientTlsProblem?: string | undefined;
  /** The systemd units whose program or libraries were replaced since their start. */
  readonly old: readonly string[];
  /** What is installed. Earlier releases do not report it. */
  readonly versions?: ProgramVersions | undefined;
  /** The last order that the host has carried out, and why that has failed, or ''. */
  readonly answer?: { readonly order: string; readonly problem: string } | undefined;
  /** Set by an application host when it shuts down. Its first report after the boot clears this. */
  readonly shutDown?: { readonly at: string; readonly proxy: string } | undefined;
  /** The last `stageOf` that the host has reached. */
  readonly stage: string;
  /** Why the host does not reach the next stage, or ''. */
  readonly problem: string;
  /** The ids of the keys with which this host can decrypt the record of the backup repository. */
  readonly keys: readonly string[];
}

/** Hosts go down on purpose one at a time. This one may do so now. */
export interface Turn {
  readonly host: string;
  /** Such as `reboots`. */
  readonly what: string;
}

/** A turn without progress ends after this time. */
export const TURN_LIMIT: Milliseconds = 10 * 60_000;

export interface HostReports {
  /** Sorted by name. Empty if the etcd role of an earlier release may not read them. */
  list(signal: AbortSignal): Promise<readonly HostReport[]>;
}

/**
 * The phases of `pgcm certificates replace-ca`. A phase begins when every host has completed the one before it. So at
 * any time, every host trusts the CA of every certificate.
 * - `trust`: each host trusts both CAs.
 * - `issue`: each host gets a certificate from the new CA.
 * - `retire`: each host trusts only the new CA.
 */
export const caPhases = ['trust', 'issue', 'retire', 'done'] as const;

export interface CaChange {
  readonly id: string;
  readonly phase: (typeof caPhases)[number];
  /** The certificates of the two CAs, in PEM format. */
  readonly former: string;
  readonly next: string;
  /** The private key of the new CA, encrypted with that of the former one. Empty in the phase `done`. */
  readonly key: string;
  /** The new CA, signed by the former one. With it, clients that know only the former CA can still connect. May be ''. */
  readonly bridge: string;
  /** The IDs of the lost hosts that an administrator has given up with --force. */
  readonly givenUp?: readonly string[] | undefined;
  /** The application hosts that were shut down when the replacement began. */
  readonly leftOut?: readonly string[] | undefined;
}

/**
 * A replacement that is cancelled in the phase `trust`. It reads like one from the new CA to the present one that is
 * done, so the hosts of an earlier release stop too.
 * @param bridge that of the present CA
 */
export function cancelled({ id, former, next }: CaChange, bridge: string): CaChange {
  return { id, phase: 'done', former: next, next: former, key: '', bridge };
}

export const wasCancelled = ({ phase, former }: CaChange): boolean => phase === 'done' && former !== '';

export const stageOf = ({ id, phase }: CaChange): string => `${id} ${phase}`;

/** The hosts that have yet to complete the current phase. */
export function awaited(
  change: CaChange,
  hosts: readonly string[],
  reports: readonly HostReport[],
): readonly string[] {
  return hosts.filter((host) => {
    const report = reports.find(({ name }) => name === host);
    return report === undefined || (report.stage !== stageOf(change) && !isLeftOut(change, report));
  });
}

/** A host that has returned in time takes part, and a later reboot does not change that. */
export function isLeftOut({ id, leftOut = [] }: CaChange, { name, shutDown, stage }: HostReport): boolean {
  return shutDown !== undefined && leftOut.includes(name) && !stage.startsWith(`${id} `);
}

/** A host that is off uses no certificate, and will start with the new code. */
export function afterShutdown(report: HostReport, shutDown: HostReport['shutDown']): HostReport {
  return { ...report, shutDown, old: [], certificates: [] };
}

/** The change in its next phase. */
export function advanced(change: CaChange): CaChange {
  const phase = caPhases[caPhases.indexOf(change.phase) + 1] ?? 'done';
  return phase === 'done' ? { ...change, phase, former: '', key: '' } : { ...change, phase };
}

/** What the restart of these units means for clients. */
export function restartEffect(units: readonly string[]): string {
  return units.some((unit) => /pgbouncer|vip/.test(unit))
    ? "The clients of that host's PgBouncers must reconnect once"
    : 'Clients notice nothing';
}

export type HostCertificate = CertificateEnd & { readonly host: string };

/** The earliest first. */
export function certificatesIn(reports: readonly HostReport[]): readonly HostCertificate[] {
  return byEnd(
    reports.flatMap(({ name, certificates }) => certificates.map((one) => ({ ...one, host: name }))),
  );
}

export const byEnd = (all: readonly HostCertificate[]): readonly HostCertificate[] =>
  all.toSorted((one, other) => Date.parse(one.expires) - Date.parse(other.expires));

export function describeCertificate({ kind, host }: HostCertificate): string {
  if (kind === 'ca') return 'the certificate of the CA';
  if (kind === 'server') return `PostgreSQL's own certificate on ${host}`;
  if (kind === 'clients') return `the certificate for clients on ${host}`;
  return kind === 'localhost' ? `the certificate for localhost on ${host}` : `the certificate of ${host}`;
}
