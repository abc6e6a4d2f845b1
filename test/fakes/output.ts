import type { AppliedOutput, Output } from '../../src/domain/routing/output.js';
import type { RouteView } from '../../src/domain/routing/route-view.js';

/**
 * A fake output. An output is a config file that the proxy writes from a template, for example for HAProxy. The array
 * `applied` records the values of each write: the address of the primary, and the names of the standbys.
 */
export class FakeOutput implements Output {
  readonly name = 'fake';
  readonly applied: string[] = [];
  failure: Error | undefined;
  staleTemplate: string | undefined;
  /** If this is true, apply() hangs until its signal is aborted. */
  hangs = false;
  attempts = 0;
  #text: string | undefined;

  isCurrent(view: RouteView): boolean {
    return this.#text === textOf(view);
  }

  async apply(view: RouteView, signal: AbortSignal): Promise<AppliedOutput> {
    this.attempts += 1;
    if (this.hangs) {
      await new Promise((_, reject) => {
        signal.addEventListener('abort', () => reject(signal.reason as Error), { once: true });
      });
    }
    if (this.failure !== undefined) throw this.failure;
    this.#text = textOf(view);
    this.applied.push(this.#text);
    return { outcome: 'written', reloaded: true, staleTemplate: this.staleTemplate };
  }
}

function textOf({ host, replicas }: RouteView): string {
  return [host, ...replicas.map(({ name }) => name)].join(' ');
}
