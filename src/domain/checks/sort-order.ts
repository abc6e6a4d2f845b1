import { memberIn, withMember, type Spec } from '../operations/spec.js';
import { describeBarred } from '../problems/members/reports.js';

/** The libraries that PostgreSQL uses to sort text. An index that one version has built can be wrong for another. */
export const sortLibraries = ['glibc', 'icu'] as const;

export type SortLibrary = (typeof sortLibraries)[number];

/** Such as `2.36` and `72`. A version is empty if it is not known. */
export type SortVersions = Readonly<Record<SortLibrary, string>>;

/** How the primary sorts. It outlasts the primary, so that the standbys can still compare themselves with it. */
export interface SortOrder extends SortVersions {
  /** The libraries on which some collation in use depends. C, C.UTF-8 and the builtin ones need neither. */
  readonly used: readonly (SortLibrary | 'unknown')[];
  /** The databases whose catalog says that their indexes were built with another version. */
  readonly stale: readonly string[];
}

export interface Collations {
  /** The versions that the next start of PostgreSQL would use. */
  installed(signal: AbortSignal): Promise<SortVersions>;
  /** The versions with which the running server has started. Empty if none runs. */
  running(signal: AbortSignal): Promise<SortVersions>;
  inUse(signal: AbortSignal): Promise<Pick<SortOrder, 'used' | 'stale'>>;
}

export interface SortOrderStore {
  put(order: SortOrder, signal: AbortSignal): Promise<void>;
}

const NAMES = { glibc: 'glibc', icu: 'ICU' } as const;

export const describeVersions = (versions: SortVersions): string =>
  sortLibraries.map((library) => `${NAMES[library]} ${versions[library] || 'unknown'}`).join(' and ');

/** Such as `glibc 2.41 instead of 2.36`. Undefined if `own` sorts all collations in use as the primary does. */
export function sortDifference(order: SortOrder | undefined, own: SortVersions): string | undefined {
  const differences = sortLibraries.flatMap((library) => {
    const [wanted, found] = [order?.used.includes(library) === true ? order[library] : '', own[library]];
    return wanted === '' || found === '' || wanted === found
      ? []
      : [`${NAMES[library]} ${found} instead of ${wanted}`];
  });
  return differences.join(' and ') || undefined;
}

export interface SortVerdict {
  readonly difference: string;
  /** Why the member must not be promoted. Undefined if an administrator has allowed it. */
  readonly barred: string | undefined;
}

export interface SortPolicy {
  readonly sortOrder?: SortOrder | undefined;
  readonly spec?: Spec | undefined;
}

/** Allows the promotion of a member that differs from `order`. The permission ends with that order. */
export const allowingToDiffer = (spec: Spec, member: string, order: SortOrder): Spec =>
  withMember(spec, member, { mayDifferFrom: describeVersions(order) });

/**
 * Why a member must not be promoted. Undefined if it sorts as the primary does, or if an administrator has allowed it.
 * @param difference see `sortDifference`
 */
export function whyBarred(
  { sortOrder, spec }: SortPolicy,
  member: string,
  difference: string | undefined,
): string | undefined {
  if (sortOrder === undefined || difference === undefined) return undefined;
  if (memberIn(spec, member).mayDifferFrom === describeVersions(sortOrder)) return undefined;
  return describeBarred(member, difference);
}

/**
 * Undefined if the member sorts as the primary does.
 * @param own the versions of the running server and the installed ones, because it can restart at any time
 */
export function sortVerdict(
  policy: SortPolicy,
  member: string,
  ...own: readonly SortVersions[]
): SortVerdict | undefined {
  const [difference] = own.flatMap((versions) => sortDifference(policy.sortOrder, versions) ?? []);
  return difference === undefined ? undefined : { difference, barred: whyBarred(policy, member, difference) };
}
