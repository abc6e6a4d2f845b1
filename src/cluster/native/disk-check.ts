import { hasCode } from '../../domain/errors.js';
import type { LocalRoles } from '../../domain/local-role.js';
import type { Milliseconds } from '../../domain/time.js';
import { sleep } from '../../util/deadline.js';
import type { Service } from '../../util/service-group.js';

export interface DiskCheckOptions {
  readonly local: Pick<LocalRoles, 'flush'>;
  /** hang-timeout */
  readonly hang: Milliseconds;
  /** This member is the primary, according to the status that it has published in etcd. */
  readonly isPrimary: () => boolean;
  /** A switchover was requested, and has not ended yet. */
  readonly isMoving: () => boolean;
  /** Called when `hangs` has changed. */
  readonly onChange: () => void;
}

const INTERVAL: Milliseconds = 1_000;

/** A primary whose disk hangs still accepts connections. So this check writes something to the disk. */
export class DiskCheck implements Service {
  readonly name = 'checking the disk';
  readonly #options: DiskCheckOptions;
  #hangs = false;

  constructor(options: DiskCheckOptions) {
    this.#options = options;
  }

  /** The disk of this primary did not complete a write within hang-timeout. */
  get hangs(): boolean {
    return this.#hangs;
  }

  async run(signal: AbortSignal): Promise<void> {
    const { hang, local, isPrimary, isMoving, onChange } = this.#options;
    while ((await sleep(INTERVAL, signal)) === 'elapsed') {
      // Skip the check during a switchover. It writes WAL that the new primary might not receive. Then the old primary
      // would need pg_rewind.
      if (isMoving()) continue;
      const hangs =
        (isPrimary() || this.#hangs) &&
        (await local.flush(hang, signal).then(
          () => false,
          (error: unknown) => hasCode(error, 'timed-out'),
        ));
      if (hangs === this.#hangs) continue;
      this.#hangs = hangs;
      onChange();
    }
  }
}
