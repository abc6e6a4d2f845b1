import type { ProxyState } from '../../domain/cluster/switchover.js';
import type { WaitSample } from '../view.js';
import { makesClientsWait } from './live.js';

/** Changes within this many milliseconds share a sample. A thousand proxies answer a pause one by one. */
const RESOLUTION = 25;
const MOST_SAMPLES = 400;

/** Remembers how many clients have waited. */
export class WaitTrack {
  #samples: readonly WaitSample[] = [];

  get samples(): readonly WaitSample[] {
    return this.#samples;
  }

  see(all: readonly ProxyState[], now: number): void {
    const clients = all.reduce((sum, { clientsWaiting }) => sum + clientsWaiting, 0);
    const proxies = all.filter(makesClientsWait).length;
    const last = this.#samples.at(-1);
    if (last?.clients === clients && last.proxies === proxies) return;
    // A falling value gets a sample of its own, or a short wait would vanish.
    const replaces =
      last !== undefined && now - last.at < RESOLUTION && clients >= last.clients && proxies >= last.proxies;
    const at = replaces ? last.at : Math.max(now, (last?.at ?? 0) + 1);
    const kept = replaces ? this.#samples.slice(0, -1) : this.#samples;
    this.#samples = [...kept, { at, clients, proxies }].slice(-MOST_SAMPLES);
  }
}
