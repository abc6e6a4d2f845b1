import type { EtcdAccess } from './roster.js';

export interface LeaveOptions extends EtcdAccess {
  readonly name: string;
  readonly signal: AbortSignal;
}
