// The fake PgBouncer of the unit tests, as a process on a simulated host.
import { OverrideTable, type SettingsConsole } from '../../../src/adapters/pgbouncer/override-table.js';
import type { Bouncer } from '../../../src/domain/routing/bouncer.js';
import { FakeBouncer } from '../../fakes/bouncer.js';
import { FakeConfig } from '../../fakes/bouncer-config.js';
import { call, Wire } from '../world/network.js';
import type { Host, Process, World } from '../world/world.js';
import type { Session } from './postgres-sessions.js';

export const BOUNCER_PORT = 6432;

/** The PgBouncer of a host, and its configuration file. */
export class Pooler {
  readonly host: Host;
  readonly config = new FakeConfig();
  /** The pooled connection. */
  server: { readonly address: string; readonly session: Session } | undefined;
  #running: { readonly bouncer: FakeBouncer; readonly process: Process } | undefined;

  constructor(host: Host) {
    this.host = host;
  }

  get bouncer(): FakeBouncer | undefined {
    return this.#running?.process.state === 'dead' ? undefined : this.#running?.bouncer;
  }

  start(process: Process): FakeBouncer {
    const bouncer = new FakeBouncer(this.config.read());
    bouncer.file = () => this.config.read();
    this.#running = { bouncer, process };
    process.listen(BOUNCER_PORT, bouncer);
    return bouncer;
  }

  /** The kernel closes the connection to this address. */
  cut(address: string): void {
    const { server } = this;
    if (server?.address === address) this.#running?.process.after(0, server.session.wire.close);
  }
}

/** The admin console of the PgBouncer on this host. */
export function bouncerConsole(world: World, { address }: Host, timeout: number): Bouncer & SettingsConsole {
  const ask = <T>(
    signal: AbortSignal,
    work: (bouncer: FakeBouncer, on: AbortSignal) => Promise<T>,
    limit = timeout,
  ): Promise<T> => call(new Wire<FakeBouncer>(world, address, BOUNCER_PORT), work, limit, signal);
  const console: SettingsConsole = {
    name: `${address}:${BOUNCER_PORT}`,
    settings: (signal) => ask(signal, (bouncer, on) => bouncer.settings(on)),
    set: (name, value, signal) => ask(signal, (bouncer, on) => bouncer.set(name, value, on)),
  };
  const overrides = new OverrideTable(console);
  return {
    ...console,
    overrides,
    databases: (signal) => ask(signal, (bouncer, on) => bouncer.databases(on)),
    pools: (signal) => ask(signal, (bouncer, on) => bouncer.pools(on)),
    async pause(scope, signal) {
      try {
        // A real PAUSE outlives the connection that has sent it, so the console has to take it back.
        await ask(signal, (bouncer, on) => bouncer.hold(scope, on));
        await ask(signal, (bouncer, on) => untilIdle(world, bouncer, on), Infinity);
      } catch (error) {
        await ask(new AbortController().signal, (bouncer, on) => bouncer.resume(on)).catch(() => undefined);
        throw error;
      }
    },
    hold: (scope, signal) => ask(signal, (bouncer, on) => bouncer.hold(scope, on)),
    resume: (signal) => ask(signal, (bouncer, on) => bouncer.resume(on)),
    reload: (signal) =>
      overrides.reload(() => ask(signal, (bouncer, on) => bouncer.reloadByHand(on)), false, signal),
    setting: (name, signal) => ask(signal, (bouncer, on) => bouncer.setting(name, on)),
  };
}

async function untilIdle(world: World, bouncer: FakeBouncer, signal: AbortSignal): Promise<void> {
  for (let pause = 1; bouncer.openTransactions > 0 && !signal.aborted; pause = Math.min(2 * pause, 50))
    await world.current.sleep(pause);
}
