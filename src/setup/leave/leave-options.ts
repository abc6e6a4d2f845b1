import type { EtcdAccess } from '../programs/roster.js';

export interface LeaveOptions extends EtcdAccess {
  readonly name: string;
  readonly signal: AbortSignal;
}
