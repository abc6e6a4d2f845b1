import { isDeepStrictEqual } from 'node:util';
import type { Entitlement } from '../../domain/replication/entitlement.js';
import { standbysOf } from '../../domain/replication/entitlement-plan.js';
import type { Upstream } from '../../domain/server.js';
import type { Admission, AdmissionProbes } from '../../domain/checks/serving.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import type { Service } from '../../util/tasks/service-group.js';
import { WakeUp } from '../../util/tasks/wake-up.js';
import { periodically } from '../../util/tasks/periodically.js';
import type { SharedState } from '../shared.js';
import { superviseRounds } from '../../util/tasks/rounds.js';
import { nextBeat, onBeat } from '../../util/time/beat.js';

export interface AdmissionCheckOptions {
  readonly member: string;
  readonly shared: Pick<SharedState, 'trusted' | 'report' | 'upstream' | 'move' | 'isClaimed'>;
  readonly probes: AdmissionProbes;
  /** Called when `admission` changes. */
  readonly onChange: () => void;
}

/** On every member but the primary: finds out whether the primary's PostgreSQL admits new connections from here. */
export class AdmissionCheck implements Service {
  readonly name = 'connecting to the primary';
  readonly #options: AdmissionCheckOptions;
  readonly #wake = new WakeUp();
  #admission: Admission | undefined;
  #loginAt: Milliseconds = 0;

  constructor(options: AdmissionCheckOptions) {
    this.#options = options;
  }

  get admission(): Admission | undefined {
    return this.#admission;
  }

  /** Call this when something has changed in etcd. */
  wake(): void {
    const { shared } = this.#options;
    const recheck = shared.report(shared.trusted?.primary ?? '')?.recheck;
    if (recheck !== undefined && recheck !== this.#admission?.recheck) this.#wake.now();
  }

  async run(signal: AbortSignal): Promise<void> {
    try {
      await periodically({ interval: onBeat(superviseRounds.primaryPort), wake: this.#wake }, signal, () =>
        this.#check(signal),
      );
    } catch (error) {
      if (!signal.aborted) throw error;
    }
  }

  async #check(signal: AbortSignal): Promise<void> {
    const { shared, probes, onChange } = this.#options;
    const [record, primary] = [shared.trusted, this.#workingPrimary()];
    if (record === undefined || primary === undefined) return;
    const { timeline } = record;
    const recheck = shared.report(primary.name)?.recheck ?? 0;
    const last = this.#admission;
    // Right after a promotion, the new primary has more urgent work than a login.
    if (last?.timeline !== timeline) this.#loginAt = nextBeat(superviseRounds.primaryPort);
    const isInDoubt = last !== undefined && (last.refusal !== undefined || last.recheck < recheck);
    const logsIn = isInDoubt || monotonic() >= this.#loginAt;
    if (logsIn) this.#loginAt = monotonic() + superviseRounds.primaryLogin;
    const closed = await probes.whyClosed(primary, logsIn, signal);
    const reaches = closed === undefined ? [] : await this.#reached(record, signal);
    const found = { ...closed, timeline, recheck, refusal: closed?.refusal, reaches };
    if (this.#workingPrimary()?.name !== primary.name || isDeepStrictEqual(found, last)) return;
    this.#admission = found;
    onChange();
  }

  /** A primary that is down or is being replaced admits nobody, and reports about that would only delay the promotion. */
  #workingPrimary(): Upstream | undefined {
    const { member, shared } = this.#options;
    const record = shared.trusted;
    if (record === undefined || record.primary === member) return undefined;
    const works = shared.report(record.primary)?.primaryOf === record.timeline;
    return works && shared.move === undefined && !shared.isClaimed
      ? shared.upstream(record.primary)
      : undefined;
  }

  async #reached(record: Entitlement, signal: AbortSignal): Promise<readonly string[]> {
    const { member, shared, probes } = this.#options;
    const others = standbysOf(record, record.primary).flatMap((name) =>
      name === member ? [] : (shared.upstream(name) ?? []),
    );
    const admits = await Promise.all(others.map((other) => probes.admits(other, signal)));
    return others.filter((_, i) => admits[i]).map(({ name }) => name);
  }
}
