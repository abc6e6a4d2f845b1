import { hasCode } from '../../domain/errors.js';
import type { LocalRoles } from '../../domain/replication/local-role.js';
import type { Milliseconds } from '../../domain/time.js';
import type { Service } from '../../util/tasks/service-group.js';
import { periodically } from '../../util/tasks/periodically.js';

export interface DiskCheckOptions {
  readonly local: Pick<LocalRoles, 'flush'>;
  /** How long a write may take before the disk counts as hung (the `hang-timeout` option). */
  readonly hang: Milliseconds;
  /** Whether this member is the primary, according to the status that it has published in etcd. */
  readonly isPrimary: () => boolean;
  /** Whether a switchover is pending or in progress. */
  readonly isMoving: () => boolean;
  /** Called when `DiskCheck.hangs` changes. */
  readonly onChange: () => void;
}

const INTERVAL: Milliseconds = 1_000;

/**
 * Detects a hung disk on the primary by writing to it. A connection test is not enough, because PostgreSQL still
 * accepts connections while its disk is hung.
 */
export class DiskCheck implements Service {
  readonly name = 'checking the disk';
  readonly #options: DiskCheckOptions;
  #hangs = false;

  constructor(options: DiskCheckOptions) {
    this.#options = options;
  }

  /** True if the last test write did not complete within hang-timeout. */
  get hangs(): boolean {
    return this.#hangs;
  }

  async run(signal: AbortSignal): Promise<void> {
    const { hang, local, isPrimary, isMoving, onChange } = this.#options;
    await periodically({ interval: INTERVAL }, signal, async () => {
      // Skip the check during a switchover. The test write can generate WAL that the new primary might not receive. Then
      // the old primary would need pg_rewind.
      if (isMoving()) return;
      const hangs =
        (isPrimary() || this.#hangs) &&
        (await local.flush(hang, signal).then(
          () => false,
          (error: unknown) => hasCode(error, 'timed-out'),
        ));
      if (hangs === this.#hangs) return;
      this.#hangs = hangs;
      onChange();
    });
  }
}
