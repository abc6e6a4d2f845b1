import type { ImportSide } from '../operations/import.js';
import { grant } from './grant.js';
import type { Permit } from './permit.js';

/** The scope is the name of a database in the cluster. */
export type DropDatabasePermit = Permit<'drop-database', string>;

/** `copy`: this import has created it. Once it is `opened`, it may have commits of its own, whatever etcd says. */
export type FoundDatabase = 'missing' | 'copy' | 'opened' | 'empty' | 'used';

export interface ImportEvidence {
  readonly action: 'copy' | 'cancel' | 'finish';
  /** The side that has the clients. */
  readonly side: ImportSide;
  /** Whether the database has just answered on the source. If not, the cluster may have the last copy. */
  readonly isOnSource: boolean;
}

export const givesUpCopies = ({ action, side, isOnSource }: ImportEvidence): boolean =>
  action !== 'finish' && side === 'source' && isOnSource;

export function mayDropDatabase(
  name: string,
  found: FoundDatabase,
  evidence: ImportEvidence,
): DropDatabasePermit | undefined {
  if (!givesUpCopies(evidence)) return undefined;
  if (found === 'copy')
    return grant('drop-database', 'exists-elsewhere', 'the source has the data and the clients', name);
  if (found === 'empty' && evidence.action === 'copy')
    return grant('drop-database', 'given-up', 'the import replaces an empty database', name);
  return undefined;
}

/** Allows dropping the outdated tables and other objects of a copy. The scope is the name of its database. */
export type RenewCopyPermit = Permit<'renew-copy', string>;

/** @param foreignTables the tables of the copy with rows that the import has not brought */
export function mayRenewCopy(
  name: string,
  found: FoundDatabase,
  foreignTables: readonly string[],
  evidence: ImportEvidence,
): RenewCopyPermit | undefined {
  if (!givesUpCopies(evidence) || found !== 'copy' || foreignTables.length > 0) return undefined;
  return grant('renew-copy', 'exists-elsewhere', 'the source has the data and the clients', name);
}
