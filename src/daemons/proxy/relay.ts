import { LinkedLane } from '../../adapters/relay/linked-lane.js';
import { RelayLink, type RelayLinkOptions } from '../../adapters/relay/relay-link.js';
import type { ConfigOf } from '../../config/options.js';
import type { LaneName } from '../../domain/routing/relay.js';
import type { RelayParts } from '../../proxy/relay/relay-watch.js';
import { places } from '../../setup/places.js';

export interface WiredRelay extends RelayParts {
  readonly lanes: Partial<Record<LaneName, LinkedLane>>;
  close(): void;
}

/** Connects to the relay of this host. Undefined without a list of users, which it needs for its logins. */
export function relayOf(config: ConfigOf<'proxy'>, options: RelayLinkOptions): WiredRelay | undefined {
  if (config['pgbouncer-users-file'] === '' || config['pgbouncer-session-port'] === 0) return undefined;
  const link = new RelayLink(options);
  const all = [new LinkedLane('session', link, config['pgbouncer-user'])];
  const isInstalled = config['pgbouncer-password-file'] === places.bouncerPassword;
  link.open();
  return {
    lanes: Object.fromEntries(all.map((lane) => [lane.name, lane])),
    writing: all.filter(({ name }) => name !== 'read-only'),
    error() {
      const state = link.state.value;
      if (state.kind === 'down')
        return state.isAbsent && !isInstalled && !link.hasAnswered ? undefined : state.error;
      return all.find(({ error }) => error !== '')?.error ?? '';
    },
    async check(signal) {
      for (const lane of all) await lane.refresh(signal);
      return link.check(signal);
    },
    close: () => link.close(),
  };
}
