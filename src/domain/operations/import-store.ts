import type { ProxyState } from '../cluster/switchover.js';
import type { Revision } from '../routing/route.js';
import type { ImportAccess, ImportState } from './import.js';
import type { OperationOf } from './operation.js';

/** Its writes fail unless this member is the primary, so a former primary cannot commit a switch. */
export interface ImportStore {
  read(signal: AbortSignal): Promise<ImportState | undefined>;
  /**
   * Always writes, so that no earlier write can arrive afterwards. If the detour changes, the route is written again in
   * the same transaction. That is how the proxies learn of it.
   */
  change(
    change: Partial<ImportState>,
    signal: AbortSignal,
  ): Promise<{ readonly state: ImportState; readonly route: Revision }>;
  tell(
    id: string,
    change: (operation: OperationOf<'import'>) => Partial<OperationOf<'import'>>,
    signal: AbortSignal,
  ): Promise<void>;
  access(id: string, signal: AbortSignal): Promise<ImportAccess>;
  /** Deletes each `ImportAccess` that neither the import nor an operation needs. */
  forgetAccess(signal: AbortSignal): Promise<void>;
  proxies(signal: AbortSignal): Promise<readonly ProxyState[]>;
}
