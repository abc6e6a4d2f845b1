import { USUAL_WORKLOAD } from '../clients.js';
import type { Cluster } from '../cluster.js';
import { request, switchOver, type Wish } from '../commands.js';
import type { Pooler } from '../fakes/pgbouncer.js';
import { heal } from '../healing.js';
import { Violation } from '../invariants.js';
import type { Host, Process, World } from '../world/world.js';

/** How long a scenario waits for something that pgcm must do. */
const PATIENCE = 60_000;

export const PROMOTED = /postgres: is the primary of timeline/;
export const CLAIMED = /^record: .* claims timeline/;

export function expect(holds: boolean, what: string): asserts holds {
  if (!holds) throw new Violation(`expected that ${what}`);
}

/** The means of a scenario. */
export class Stage {
  readonly cluster: Cluster;
  readonly world: World;

  constructor(cluster: Cluster) {
    this.cluster = cluster;
    this.world = cluster.world;
  }

  get primary(): Host {
    const { primary } = this.cluster;
    expect(primary !== undefined, 'the record names a primary');
    return primary.host;
  }

  get standbys(): readonly Host[] {
    return this.cluster.members.map(({ host }) => host).filter((host) => host !== this.primary);
  }

  /** One of the PgBouncers that run. */
  somePooler(): Pooler {
    return this.world.oneOf(this.cluster.poolers.filter(({ host }) => host.isUp));
  }

  sleep(least: number, most = least): Promise<void> {
    return this.world.fate.sleep(this.world.span(least, most));
  }

  /** Waits for a line of the log. @returns the process that has written it */
  async moment(pattern: RegExp): Promise<Process> {
    const writer = await this.world.nextLine(pattern, PATIENCE);
    expect(writer !== undefined, `the log gets a line like ${String(pattern)}`);
    return writer;
  }

  async until(holds: () => boolean, what: string, limit = PATIENCE): Promise<void> {
    for (const end = this.world.now + limit; !holds();) {
      expect(this.world.now < end, `${what} within ${limit / 1_000} s`);
      await this.sleep(50);
    }
  }

  fault(text: string): void {
    this.world.note(`FAULT ${text}`);
  }

  powerOff(host: Host): void {
    this.fault(`power loss: ${host.name}`);
    host.powerOff();
  }

  strike(how: 'kill' | 'freeze', host: Host, name: string): void {
    this.fault(`${how}: ${name} on ${host.name}`);
    for (const process of host.processes) if (process.name === name) process[how]();
  }

  slowPromotions(least: number, most: number): void {
    const replay = this.world.span(least, most);
    this.fault(`long replay: ${Math.round(replay / 1_000)} s`);
    for (const host of this.cluster.hosts) host.replay = replay;
  }

  endFaults(): void {
    const { cluster } = this;
    this.world.note('THE FAULTS HAVE ENDED');
    Object.assign(cluster.workload, USUAL_WORKLOAD);
    cluster.etcd.lateWatches.clear();
    for (const host of cluster.hosts) {
      [host.delay, host.flush, host.replay, host.withholdsWal] = [0, 0, 0, false];
      host.cutFrom.clear();
      for (const process of host.processes) process.thaw();
      cluster.boot(host);
    }
  }

  /** @returns the exit status, or undefined if there is no report */
  async switchOver(to = '', host = this.world.oneOf(this.cluster.members).host): Promise<number | undefined> {
    this.world.note(`COMMAND on ${host.name}: pgcm failover${to && ` --to ${to}`}`);
    let ended: { readonly status: number | undefined } | undefined;
    void this.cluster
      .command(host, 'failover', (command) => switchOver(command, to))
      .then((report) => (ended = { status: report?.status }));
    await this.until(() => ended !== undefined, 'the switchover ends', 6 * PATIENCE);
    return ended?.status;
  }

  setStrict(): Promise<void> {
    return this.operate({
      kind: 'configure',
      summary: 'config set sync-mode=strict',
      flags: [],
      change: (spec) => ({ ...spec, syncMode: 'strict' }),
    });
  }

  async operate(wish: Wish): Promise<void> {
    this.world.note(`COMMAND: pgcm ${wish.summary}`);
    const id = await this.cluster.command(this.primary, 'request', (command) => request(command, wish));
    await heal(this.cluster, 1_000);
    expect(
      this.cluster.operations.get(id ?? '')?.outcome?.result === 'done',
      `pgcm ${wish.summary} succeeds`,
    );
  }
}
