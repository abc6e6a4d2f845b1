import type { Address } from '../address.js';

/** The address of the primary, as published in etcd. Clients are connected to this address. */
export interface Route {
  readonly address: Address;
  /** The revision at which the address was written. A route with a larger revision is newer. */
  readonly revision: Revision;
}

/** An etcd revision: a 64-bit counter that etcd increments with every write. */
export type Revision = bigint;
