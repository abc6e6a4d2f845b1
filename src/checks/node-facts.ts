import type { NodeInspection } from '../domain/checks/inspection.js';
import type { NodeApi, NodeHealth } from '../domain/cluster/node-api.js';
import type { MemberRehearsal } from '../domain/checks/rehearsal.js';

export type NodeAnswer<T> =
  | { readonly kind: 'answer'; readonly value: T }
  | {
      readonly kind: 'failure';
      readonly error: string;
      /**
       * `restarting` means that pgcm could not connect, perhaps because the server is restarting. `unsupported` means
       * that the server's version is too old for this request.
       */
      readonly why: 'unsupported' | 'restarting' | 'other';
    }
  /** pgcm did not ask, because this command does not need the answer. */
  | { readonly kind: 'not-asked' };

export interface NodeFacts {
  readonly api: NodeApi;
  /** The node's name in the cluster manager. Empty if the node does not report one. */
  readonly name: string;
  readonly health: NodeAnswer<NodeHealth>;
  readonly inspection: NodeAnswer<NodeInspection>;
  /** Absent unless the command has asked for it. */
  readonly rehearsal?: NodeAnswer<MemberRehearsal>;
  /**
   * When `pgcm supervise` runs outside the database hosts, every instance can act for all members. So a switchover
   * needs only one working instance. This flag marks an instance that is down or cannot reach the cluster manager.
   * The flag is set only if a working instance exists.
   */
  readonly isSpare?: true;
}
