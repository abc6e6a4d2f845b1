import type { Job } from '../../domain/backup/backup.js';
import type { MemberReport } from '../../domain/cluster/coordination.js';
import type { Log } from '../../domain/log.js';
import type { EntitlementReading } from '../../domain/replication/entitlement.js';
import type { ControlLoopOptions } from '../act/control-loop.js';
import type { MemberOptions } from '../options.js';
import type { SharedState } from '../shared.js';
import { Listeners } from '../../util/tasks/listeners.js';
import type { HostLimits } from '../observe/layout-watch.js';

/** What the parts of a member tell each other. */
export class News {
  /** Something has changed in etcd, in PostgreSQL or on the primary's host. */
  readonly changed = new Listeners();
  /** The control loop should look again. */
  readonly decisionDue = new Listeners();
  /** A field of this member's report has changed. */
  readonly reportDue = new Listeners();
  readonly job = new Listeners<Job | undefined>();
  readonly limits = new Listeners<HostLimits>();
  readonly rehearsed = new Listeners<MemberReport['rehearsal']>();
  /** The control loop has looked at PostgreSQL, and says what it does next. */
  readonly reported = new Listeners<Parameters<ControlLoopOptions['onReport']>>();
  /** A promotion of this member has written this record. etcd's watch reports it later. */
  readonly written = new Listeners<EntitlementReading>();

  readonly reportAndDecide = (): void => {
    this.reportDue.tell();
    this.decisionDue.tell();
  };
}

/** What every group of parts needs. */
export interface Common {
  readonly options: MemberOptions;
  readonly member: string;
  readonly shared: SharedState;
  readonly news: News;
  readonly log: Log;
  /** False if an external cluster manager directs this member. */
  readonly isNative: boolean;
}
