// Random faults, and what an administrator does meanwhile.
import { withMember, type Spec } from '../../src/domain/operations/spec.js';
import { keys, memberKeys } from '../../src/adapters/etcd/stores/keys.js';
import type { Cluster } from './cluster.js';
import { request, switchOver, type Wish } from './commands.js';
import { AT_START } from './fakes/postgres-server.js';
import { disturbCommand, faults, type Fault } from './faults.js';

function wishOf({ world, members }: Cluster): Wish {
  const configure = (summary: string, change: (spec: Spec) => Spec): Wish => ({
    kind: 'configure',
    summary,
    change,
    flags: ['restart', 'for:'],
  });
  const [size, count] = [`${world.oneOf([128, 256, 512])}MB`, world.oneOf([1, 2])];
  const [syncMode, { name }] = [world.oneOf(['async', 'strict'] as const), world.oneOf(members).host];
  return world.oneOf<Wish>([
    { kind: 'restart', summary: 'restart', flags: [] },
    configure(`config set ${AT_START}=${size}`, (spec) => ({ ...spec, settings: { [AT_START]: size } })),
    configure(`config set sync-standbys=${count}`, (spec) => ({ ...spec, syncStandbys: count })),
    configure(`config set sync-mode=${syncMode}`, (spec) => ({ ...spec, syncMode })),
    configure(`member set ${name} priority=${count}`, (spec) => withMember(spec, name, { priority: count })),
  ]);
}

/** After a write of these keys, a sequence of steps is under way. */
const DELICATE = [keys.entitlement, keys.request, memberKeys.moves];

/** So it is after these lines of the log. */
const MOMENTS = [
  /step\.start step=(pause|migrate)/,
  /pgbouncer\.paused/,
  /action=(hand-over|promote|repair)/,
  /has shut down$/,
  /is the primary of timeline/,
  /synchronous_standby_names = /,
  /^route: /,
];

/** Causes faults for some time, several at once, and then ends them all. */
export class Storm {
  readonly #cluster: Cluster;
  /** Each seed uses only some kinds, because some faults hide the effect of others. */
  readonly #kinds: readonly (readonly [string, Fault])[];
  readonly #lasting = new Set<() => void>();
  #isOver = false;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    cluster.hasAdministrator = true;
    const { random } = cluster.world;
    this.#kinds = random.shuffled(Object.entries(faults)).slice(0, Math.floor(random.between(3, 10)));
    cluster.restartsInPlace = this.#kinds.length % 2 === 0;
  }

  async run(duration: number): Promise<void> {
    const { world, etcd } = this.#cluster;
    const [aims, hatesCommands] = [world.oneOf([0, 0.1, 0.3]), world.chance(0.4)];
    const soon = (share: number, work: () => void): void => {
      if (world.chance(share)) world.fate.after(world.span(0.1, 200), work);
    };
    etcd.keys.onWrite.add((events) => {
      const wrote = (prefix: string): boolean =>
        events.some(({ type, kv }) => type === 'PUT' && kv.key.toString().startsWith(prefix));
      if (!DELICATE.some(wrote)) return;
      soon(aims, () => this.#strike());
      // The end of a fault can be as untimely as its beginning.
      soon(aims, () => [...this.#lasting].at(-1)?.());
      if (hatesCommands && !wrote(keys.entitlement))
        soon(0.3, () => this.#strike(['disturbed command', disturbCommand]));
    });
    const moment = world.oneOf(MOMENTS);
    world.onNote.add((text) => {
      if (moment.test(text)) soon(0.4, () => this.#strike());
    });
    this.#repeat(world.span(2_000, 12_000), () => this.#strike());
    if (world.chance(0.7)) this.#repeat(world.span(5_000, 20_000), () => this.#administer());
    await world.fate.sleep(duration);
    this.#end();
  }

  /** Causes a few faults, each at one moment of a switchover or a failover that has just begun. */
  async ambush(duration: number): Promise<void> {
    const { world } = this.#cluster;
    for (const moment of world.random.shuffled(MOMENTS).slice(0, world.oneOf([2, 3, 4])))
      void world
        .nextLine(moment, duration)
        .then((writer) => writer && world.fate.after(world.span(0.01, 20), () => this.#strike()));
    await world.fate.sleep(duration);
    this.#end();
  }

  #end(): void {
    this.#cluster.world.note('THE FAULTS HAVE ENDED');
    this.#isOver = true;
    for (const end of this.#lasting) end();
    for (const host of this.#cluster.hosts) this.#cluster.boot(host);
  }

  #repeat(usualPause: number, work: () => void): void {
    const { fate, random } = this.#cluster.world;
    fate.after(-usualPause * Math.log(1 - random.next()), () => {
      if (this.#isOver) return;
      work();
      this.#repeat(usualPause, work);
    });
  }

  #strike([name, fault] = this.#cluster.world.oneOf(this.#kinds)): void {
    if (this.#isOver) return;
    const { world } = this.#cluster;
    const begun = fault(this.#cluster);
    if (begun === undefined) return;
    world.note(`FAULT ${name}: ${begun.victim}`);
    const end = (): void => {
      if (!this.#lasting.delete(end)) return;
      world.note(`END of ${name}: ${begun.victim}`);
      begun.end();
    };
    this.#lasting.add(end);
    world.fate.after(world.span(300, 40_000), end);
  }

  #administer(): void {
    const cluster = this.#cluster;
    const { world, members } = cluster;
    const { host } = world.oneOf(members);
    if (world.chance(0.6)) {
      const to = world.chance(0.5) ? '' : world.oneOf(members).host.name;
      world.note(`COMMAND on ${host.name}: pgcm failover${to && ` --to ${to}`}`);
      void cluster.command(host, 'failover', (command) => switchOver(command, to));
    } else {
      const wish = wishOf(cluster);
      world.note(`COMMAND on ${host.name}: pgcm ${wish.summary}`);
      void cluster.command(host, 'request', (command) => request(command, wish));
    }
  }
}
