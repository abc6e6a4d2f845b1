// What must be true after every event.
import { keys, memberKeys } from '../../src/adapters/etcd/stores/keys.js';
import type { Cluster } from './cluster.js';
import { lostCommit } from './invariants/commits.js';
import { watchMoves } from './invariants/moves.js';
import { Pauses, type Writers } from './invariants/pauses.js';
import { watchStrictMode } from './invariants/strict-mode.js';
import { watchSwitchovers } from './invariants/switchovers.js';
import { watchTimelines } from './invariants/timelines.js';
import { ValidPauses } from './invariants/valid-pauses.js';

/** pgcm has broken a promise. */
export class Violation extends Error {
  override readonly name = 'Violation';
}

const LONGEST_LEFTOVER = 60_000;

export class Invariants {
  readonly #cluster: Cluster;
  readonly #writers: Writers = { wroteAt: new Map(), timelines: new Map() };
  readonly #pauses: Pauses;
  readonly #validPauses: ValidPauses;
  #linesRead = 0;
  #routed = 0;
  #broken: string | undefined;
  /** When a command last ran, or etcd last restarted its leases. */
  #excusedAt = 0;
  #term = 0;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    this.#pauses = new Pauses(cluster, this.#writers);
    this.#validPauses = new ValidPauses(cluster);
    for (const watch of [watchTimelines, watchStrictMode, watchSwitchovers, watchMoves])
      watch(cluster, (why) => void (this.#broken ??= why));
    cluster.etcd.keys.onWrite.add(() => this.#checkRoute());
    cluster.world.fate.every(1_000, () => (this.#broken ??= this.#leftover() ?? this.#falseAlarm()));
  }

  /** @throws Violation */
  check(): void {
    // A command can begin and end between two looks for leftovers.
    if (this.#cluster.commands.size > 0) this.#excusedAt = this.#cluster.world.now;
    for (const { host, postmaster } of this.#cluster.members) {
      if (postmaster?.takesWrites !== true) continue;
      this.#writers.wroteAt.set(host.address, this.#cluster.world.now);
      this.#writers.timelines.set(host.address, postmaster.data.last.timeline);
    }
    const broken =
      this.#broken ??
      this.#cluster.ledger.conflict ??
      lostCommit(this.#cluster) ??
      this.#validPauses.check() ??
      this.#pauses.check();
    if (broken !== undefined) throw new Violation(broken);
  }

  /** A route may lead to a promotion that then fails. But once it has led to a confirmed one, it never goes back. */
  #checkRoute(): void {
    const { route = '', primary, record } = this.#cluster;
    const timeline = this.#writers.timelines.get(route) ?? 0;
    if (timeline < this.#routed)
      this.#broken ??= `the route has returned from the primary of timeline ${this.#routed} to ${route}, of timeline ${timeline}`;
    if (record !== undefined && route === primary?.host.address) this.#routed = record.timeline;
  }

  /** The simulation has no restore, and no wrong setting. Advice for such a case would make an administrator do harm. */
  #falseAlarm(): string | undefined {
    const { log } = this.#cluster.world;
    const line = log.slice(this.#linesRead).find((one) => /pgcm adopt|restored/.test(one));
    this.#linesRead = log.length;
    return line && `pgcm suspects a restore or a wrong setting, but there is none: ${line.trim()}`;
  }

  #leftover(): string | undefined {
    const { world, etcd } = this.#cluster;
    if (etcd.term !== this.#term || etcd.leader === undefined) this.#excusedAt = world.now;
    this.#term = etcd.term;
    const [key] = leftovers(this.#cluster);
    return key !== undefined && world.now - this.#excusedAt > LONGEST_LEFTOVER
      ? `the key ${key} has outlived its switchover by more than a minute`
      : undefined;
  }
}

export function leftovers({ etcd, config }: Cluster): readonly string[] {
  const prefixes = [`${config['etcd-postgres-master-key']}/`, keys.request, memberKeys.moves];
  return etcd.keys.names.filter((key) => prefixes.some((prefix) => key.startsWith(prefix)));
}
