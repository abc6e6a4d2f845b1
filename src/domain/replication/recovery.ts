import type { Lineage } from './ancestry.js';
import type { Adoption } from './entitlement.js';

/** A database host that an administrator has declared lost. */
export interface LostHost {
  readonly name: string;
  /** Its random ID. A new host may have the same name and address. */
  readonly host: string;
  /** The HOST:PORT of its API. */
  readonly api: string;
  /** The system identifier and the last timelines of the data with which the cluster went on. */
  readonly system: string;
  readonly kept: Lineage;
  readonly adoptions?: readonly Adoption[] | undefined;
}

/** What every host must know after `pgcm recover`. It includes what earlier notices said. */
export interface RecoveryNotice {
  /** How often the cluster has been recovered. */
  readonly count: number;
  readonly at: string;
  /** The member that became the primary. */
  readonly by: { readonly name: string; readonly host: string };
  /** The URL of the new etcd. Empty if etcd stayed. */
  readonly etcd: string;
  /** The cluster IDs of each etcd that was replaced. */
  readonly replaced: readonly string[];
  readonly lost: readonly LostHost[];
}

export function lostHost(notice: RecoveryNotice | undefined, host: string | undefined): LostHost | undefined {
  return notice?.lost.find((one) => one.host === host);
}

/** If both halves of a cluster were recovered, a host stays with the half that it heard of first. */
export function supersedes(notice: RecoveryNotice, known: RecoveryNotice | undefined): boolean {
  return known === undefined || (notice.count > known.count && lostHost(known, notice.by.host) === undefined);
}

/** For this long, the hosts of a recovered cluster look for the lost ones. Afterwards, they only answer them. */
export const SEARCH_DAYS = 30;

export function isRecent({ at }: RecoveryNotice, now: number): boolean {
  return now - Date.parse(at) < SEARCH_DAYS * 86_400_000;
}

/** The commits that a lost host has, and the cluster lacks. */
export interface LostCommits {
  readonly name: string;
  readonly count: number;
  /** The times of the first and the last one, by the clock of their primary. Absent if there is none. */
  readonly first: string | undefined;
  readonly last: string | undefined;
  /** Why there may be more. Empty if `count` is exact. */
  readonly doubt: string;
}

export function describeLostCommits({ name, count, first, last, doubt }: LostCommits): string {
  if (count === 0)
    return doubt === ''
      ? `${name} has no commit that the cluster lacks`
      : `${name} may have commits that the cluster lacks: ${doubt}`;
  const commits = `${doubt === '' ? '' : 'at least '}${count} commit${count === 1 ? '' : 's'}`;
  const when = count === 1 ? `from ${first ?? ''}` : `from ${first ?? ''} to ${last ?? ''}`;
  return `${name} has ${commits} that the cluster lacks, ${when}${doubt === '' ? '' : `. There may be more: ${doubt}`}`;
}

export const isHarmless = ({ count, doubt }: LostCommits): boolean => count === 0 && doubt === '';

/** @param isNameTaken whether a new host has the name of the one that has returned */
export function adviceAfterReturn(found: LostCommits, isNameTaken = false): string {
  const host = isNameTaken ? `that host, not on the new ${found.name}` : found.name;
  const rejoin = isNameTaken ? 'pgcm rejoin --member-name NEW_NAME' : 'pgcm rejoin';
  return isHarmless(found)
    ? `To add it to the cluster again, run on ${host}: ${rejoin}`
    : `To read its data, run on ${host}: pgcm salvage. To discard that data and add the host again: ${rejoin}`;
}
