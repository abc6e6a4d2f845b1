import type { CoordinationStore } from '../../domain/cluster/coordination.js';
import { requireRecord, type EntitlementStore } from '../../domain/replication/entitlement.js';
import { PgcmError } from '../../domain/errors.js';
import {
  running,
  type Operation,
  type UpgradeTaskKind,
  type OperationOf,
  mayBeOfKind,
} from '../../domain/operations/operation.js';
import type { UpgradeFindings } from '../../domain/operations/upgrade-state.js';
import { BackgroundJob } from '../../util/tasks/background-job.js';
import type { LocalUpgrade } from '../../operations/upgrade/local.js';
import type { View } from '../decide/decide.js';
import type { SharedState } from '../shared.js';

/**
 * - `preparing`: there may be scratch files.
 * - `converting`: the data may be half upgraded, so PostgreSQL must not start until etcd has said how the upgrade ended.
 */
export type UpgradeMark = 'preparing' | 'converting';

export interface UpgradingOptions {
  readonly member: string;
  readonly shared: Pick<SharedState, 'coordination' | 'trusted' | 'see'>;
  readonly coordination: Pick<CoordinationStore, 'read'>;
  readonly record: Pick<EntitlementStore, 'read'>;
  readonly local: () => Promise<LocalUpgrade>;
  /** On the local disk. */
  readonly mark: {
    read(): Promise<UpgradeMark | undefined>;
    write(mark: UpgradeMark | undefined): Promise<void>;
  };
}

/** Where this member stands in a major upgrade. */
export class Upgrading {
  readonly #options: UpgradingOptions;
  #mark: UpgradeMark | undefined;
  #task: UpgradeTaskKind | undefined;
  readonly #tidying = new BackgroundJob();

  constructor(options: UpgradingOptions) {
    this.#options = options;
  }

  async recall(): Promise<void> {
    this.#mark = await this.#options.mark.read();
  }

  /** @param system that of the local data, if it is known */
  stateOf(system?: string): View['upgrade'] {
    const { shared, member } = this.#options;
    const { coordination, trusted } = shared;
    if (this.#task === 'convert' || this.#isOrdered(running(coordination?.operations))) return 'converting';
    const isFormer =
      system !== undefined && system !== trusted?.system && trusted?.formerSystems?.includes(system) === true;
    if (this.#mark !== 'converting' && !isFormer) return undefined;
    return coordination?.spec?.upgraded?.reserve === member ? 'reserve' : 'ended';
  }

  async carryOut(
    kind: UpgradeTaskKind,
    operation: OperationOf<'upgrade'>,
    signal: AbortSignal,
  ): Promise<UpgradeFindings> {
    const { local, shared } = this.#options;
    const known = shared.coordination;
    if (known === undefined || (kind === 'convert' && this.#mark === 'converting'))
      throw new PgcmError('refused', 'pgcm supervise was restarted during the upgrade');
    this.#task = kind;
    try {
      await this.#tidying.done;
      if (this.#mark !== 'converting') await this.#remember(kind === 'convert' ? 'converting' : 'preparing');
      return await (await local()).carryOut(kind, operation, known, signal);
    } finally {
      this.#task = undefined;
    }
  }

  /** Removes the scratch files in the background, once no upgrade needs them. */
  keep(): void {
    const { shared, local } = this.#options;
    const isNeeded =
      shared.coordination === undefined || mayBeOfKind(running(shared.coordination.operations), 'upgrade');
    if (this.#mark !== 'preparing' || isNeeded || this.#task !== undefined) return;
    const tidy = async (): Promise<void> => {
      await (await local()).tidy();
      await this.#remember(undefined);
    };
    // The next upgrade removes the files too, and reports an error.
    this.#tidying.start(() => tidy().catch(() => void (this.#mark = undefined)));
  }

  /**
   * Goes forward or back. The watches can lag, so this reads etcd, in this order: once the order is gone, no commit can
   * follow, and so the record is final.
   */
  async settle(signal: AbortSignal): Promise<void> {
    const { member, shared, coordination, record, local } = this.#options;
    const known = await coordination.read(signal);
    if (this.#isOrdered(running(known.operations)) || known.spec?.upgraded?.reserve === member) return;
    const reading = requireRecord(await record.read(signal));
    shared.see(reading);
    if (shared.trusted?.system !== reading.record.system) return;
    await this.#remember('converting');
    await (await local()).settle(reading.record, known, signal);
    await this.#remember(undefined);
  }

  #isOrdered(operation: Operation | undefined): boolean {
    return (
      operation?.orders.some(({ kind, member }) => kind === 'convert' && member === this.#options.member) ===
      true
    );
  }

  async #remember(mark: UpgradeMark | undefined): Promise<void> {
    if (mark !== this.#mark) await this.#options.mark.write(mark);
    this.#mark = mark;
  }
}
