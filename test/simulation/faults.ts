// The faults, and what an administrator does meanwhile.
import { withMember, type Spec } from '../../src/domain/operations/spec.js';
import { keys, memberKeys } from '../../src/adapters/etcd/stores/keys.js';
import { Interrupted } from '../../src/util/tasks/interrupt.js';
import type { Cluster } from './cluster.js';
import { request, switchOver, type Wish } from './commands.js';
import { AT_START } from './fakes/postgres-server.js';
import type { Host, Process } from './world/world.js';

interface Begun {
  readonly victim: string;
  readonly end: () => void;
}

/** Returns undefined if there is no victim. */
type Fault = (cluster: Cluster) => Begun | undefined;

/** A host, and more often one that commits depend on, or that is being promoted. */
function hostOf({ world, hosts, record }: Cluster): Host {
  const needed = hosts.filter(({ name }) => record?.entitled.has(name));
  const claiming = hosts.find(({ name }) => name === record?.claim?.member);
  return claiming !== undefined && world.chance(0.6) ? claiming : world.oneOf([...hosts, ...needed]);
}

function processOf({ world }: Cluster, host: Host, names: readonly string[]): Process | undefined {
  const found = [...host.processes].filter(({ name }) => names.includes(name));
  return found.length === 0 ? undefined : world.oneOf(found);
}

const kill =
  (...names: readonly string[]): Fault =>
  (cluster) => {
    const process = processOf(cluster, hostOf(cluster), names);
    process?.kill();
    const unit = cluster.units.find(({ host, name }) => host === process?.host && name === process.name);
    return process && { victim: `${process.name} on ${process.host.name}`, end: () => unit?.start() };
  };

const freeze =
  (...names: readonly string[]): Fault =>
  (cluster) => {
    const process = processOf(cluster, hostOf(cluster), names);
    process?.freeze();
    return process && { victim: `${process.name} on ${process.host.name}`, end: () => process.thaw() };
  };

function cut(host: Host, others: readonly Host[]): Begun {
  for (const other of others) host.cutFrom.add(other);
  const victim = `${host.name} from ${others.map(({ name }) => name).join(' ')}`;
  return { victim, end: () => others.forEach((other) => host.cutFrom.delete(other)) };
}

const etcdTrouble =
  (kind: 'late' | 'unanswered'): Fault =>
  ({ etcd, world }) => {
    etcd.trouble[kind] = world.random.between(0.2, 1);
    return {
      victim: `${Math.round(100 * etcd.trouble[kind])} % of the writes`,
      end: () => (etcd.trouble[kind] = 0),
    };
  };

const disturbCommand: Fault = ({ world, commands }) => {
  if (commands.size === 0) return undefined;
  const [process, interrupt] = world.oneOf([...commands]);
  const signal = world.oneOf(['SIGKILL', 'SIGSTOP', 'SIGINT']);
  if (signal === 'SIGKILL') process.kill();
  else if (signal === 'SIGSTOP') process.freeze();
  else process.after(0, () => interrupt.abort(new Interrupted('SIGINT')));
  return { victim: `${signal} for ${process.name} on ${process.host.name}`, end: () => process.thaw() };
};

const faults: Readonly<Record<string, Fault>> = {
  'power loss': (cluster) => {
    const host = hostOf(cluster);
    if (!host.isUp) return undefined;
    host.powerOff();
    return { victim: host.name, end: () => cluster.boot(host) };
  },
  'frozen host': (cluster) => {
    const host = hostOf(cluster);
    const [processes, cable] = [
      [...host.processes],
      cut(
        host,
        cluster.hosts.filter((other) => other !== host),
      ),
    ];
    for (const process of processes) process.freeze();
    const end = (): void => {
      cable.end();
      for (const process of processes) process.thaw();
    };
    return { victim: host.name, end };
  },
  'killed pgcm': kill('supervise', 'proxy'),
  'killed program': kill('postgres', 'etcd', 'pgbouncer'),
  'frozen pgcm': freeze('supervise', 'proxy'),
  'frozen program': freeze('postgres', 'etcd', 'pgbouncer'),
  'restarted pgcm': ({ world, units }) => {
    const unit = world.oneOf(units.filter(({ name }) => name === 'supervise' || name === 'proxy'));
    unit.restart();
    return unit.process && { victim: `${unit.name} on ${unit.host.name}`, end: () => undefined };
  },
  'disturbed command': disturbCommand,
  'cut cable': (cluster) => {
    const host = hostOf(cluster);
    return cut(
      host,
      cluster.hosts.filter((other) => other !== host),
    );
  },
  'cut link': (cluster) => {
    const host = hostOf(cluster);
    return cut(host, [cluster.world.oneOf(cluster.hosts.filter((other) => other !== host))]);
  },
  'slow link': (cluster) => {
    const host = cluster.world.oneOf(cluster.hosts);
    host.delay = cluster.world.span(5, 600);
    return { victim: `${host.name}, up to ${Math.round(host.delay)} ms`, end: () => (host.delay = 0) };
  },
  'slow disk': (cluster) => {
    const hosts = cluster.world.chance(0.4) ? cluster.hosts : [hostOf(cluster)];
    const flush = cluster.world.span(5, 2_000);
    for (const host of hosts) host.flush = flush;
    return {
      victim: `${hosts.map(({ name }) => name).join(' ')}, ${Math.round(flush)} ms for a flush`,
      end: () => hosts.forEach((host) => (host.flush = 0)),
    };
  },
  'long replay': (cluster) => {
    const host = hostOf(cluster);
    host.replay = cluster.world.span(2_000, 90_000);
    return { victim: `${host.name}, ${Math.round(host.replay / 1_000)} s`, end: () => (host.replay = 0) };
  },
  'wrong clock': (cluster) => {
    const host = hostOf(cluster);
    host.clockError = cluster.world.oneOf([-1, 1]) * cluster.world.span(1_000, 3_600_000);
    return {
      victim: `${host.name}, by ${Math.round(host.clockError / 1_000)} s`,
      end: () => (host.clockError = 0),
    };
  },
  'late etcd': etcdTrouble('late'),
  'lost answers': etcdTrouble('unanswered'),
};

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

/** Causes faults for some time, several at once, and then ends them all. */
export class Storm {
  faults = 0;
  readonly #cluster: Cluster;
  /** Each seed uses only some kinds, because some faults hide the effect of others. */
  readonly #kinds: readonly (readonly [string, Fault])[];
  readonly #lasting = new Set<() => void>();
  #isOver = false;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    const { random } = cluster.world;
    this.#kinds = random.shuffled(Object.entries(faults)).slice(0, Math.floor(random.between(3, 10)));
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
    this.#repeat(world.span(2_000, 12_000), () => this.#strike());
    if (world.chance(0.7)) this.#repeat(world.span(5_000, 20_000), () => this.#administer());
    await world.fate.sleep(duration);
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
    this.faults += 1;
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
