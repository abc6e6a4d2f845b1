// What must be true after every event, and once the faults have ended.
import { switchoverReport } from '../../src/adapters/etcd/stores/switchover/history-store.js';
import { keys, memberKeys } from '../../src/adapters/etcd/stores/keys.js';
import { exitStatus } from '../../src/operations/switchover/outcome.js';
import { nameOf } from './clients.js';
import type { Cluster } from './cluster.js';
import { PROXY_PORT } from './fakes/api.js';
import type { StoredKey } from './fakes/etcd-keys.js';
import { BOUNCER_PORT, type Pooler } from './fakes/pgbouncer.js';
import type { Host } from './world/world.js';

/** pgcm has broken a promise. */
export class Violation extends Error {}

/** hold-timeout, if it is `auto` in a native cluster. */
const HOLD_TIMEOUT = 30_000;
/** The time that a proxy may need from a finding to its effect. */
const REACTION = 3_000;
const LONGEST_LEFTOVER = 60_000;

interface Pause {
  readonly since: number;
  /** A hold that follows an expired pause gets only the rest of hold-timeout. Then this is the start of that pause. */
  readonly firstSince: number;
  /** The timeline of the primary to which PgBouncer pointed then. */
  readonly timeline: number;
}

export class Invariants {
  readonly #cluster: Cluster;
  readonly #pauses = new Map<Pooler, Pause>();
  /** The last pause of each PgBouncer, if it was long enough to expire. */
  readonly #expired = new Map<Pooler, Pause & { readonly end: number }>();
  /** When the PostgreSQL at each address last took writes. */
  readonly #wroteAt = new Map<string, number>();
  /** The last timeline on which each address has taken writes. */
  readonly #timelines = new Map<string, number>();
  /** When a fault last hit the proxy or the PgBouncer of a host. */
  readonly #disturbedAt = new Map<Host, number>();
  /** The switchovers that have requested a move. */
  readonly #moves = new Set<string>();
  #linesRead = 0;
  #routed = 0;
  #broken: string | undefined;
  /** When a command last ran, or etcd last restarted its leases. */
  #excusedAt = 0;
  #term = 0;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    cluster.etcd.keys.onWrite.add((events) => {
      this.#checkRoute();
      for (const { type, kv } of events) if (type === 'PUT') this.#checkReport(kv);
    });
    cluster.world.fate.every(1_000, () => (this.#broken ??= this.#leftover() ?? this.#falseAlarm()));
  }

  /** @throws Violation */
  check(): void {
    // A command can begin and end between two looks for leftovers.
    if (this.#cluster.commands.size > 0) this.#excusedAt = this.#cluster.world.now;
    for (const { host, postmaster } of this.#cluster.members) {
      if (postmaster?.takesWrites !== true) continue;
      this.#wroteAt.set(host.address, this.#cluster.world.now);
      this.#timelines.set(host.address, postmaster.data.last.timeline);
    }
    const broken = this.#broken ?? this.#cluster.ledger.conflict ?? this.#lostCommit() ?? this.#badPause();
    if (broken !== undefined) throw new Violation(broken);
  }

  #lostCommit(): string | undefined {
    const { record, members, ledger } = this.#cluster;
    const { newest } = ledger;
    if (newest === undefined) return undefined;
    for (const { host, data } of members) {
      if (record?.entitled.has(host.name) === true && (data?.has(newest) !== true || data.isUnfinished))
        return `${host.name} may be promoted, but lacks the acknowledged commit ${nameOf(newest)}`;
    }
    return undefined;
  }

  /** A route may lead to a promotion that then fails. But once it has led to a confirmed one, it never goes back. */
  #checkRoute(): void {
    const { route = '', primary, record } = this.#cluster;
    const timeline = this.#timelines.get(route) ?? 0;
    if (timeline < this.#routed)
      this.#broken ??= `the route has returned from the primary of timeline ${this.#routed} to ${route}, of timeline ${timeline}`;
    if (record !== undefined && route === primary?.host.address) this.#routed = record.timeline;
  }

  /** The exit status of a switchover says whether it has moved the primary. */
  #checkReport({ key: name, value }: StoredKey): void {
    const key = name.toString();
    if (key.startsWith(memberKeys.moves)) this.#moves.add(key.slice(memberKeys.moves.length));
    if (!key.startsWith(keys.history)) return;
    const { id, status } = switchoverReport.parse(value, key);
    if ((status === exitStatus.refused || status === exitStatus['rolled-back']) && this.#moves.has(id))
      this.#broken ??= `switchover ${id} has ended with status ${status}, but has requested a move`;
    if (status === exitStatus.done && !this.#moves.has(id))
      this.#broken ??= `switchover ${id} has ended with status 0, but has requested no move`;
  }

  /** The simulation has no restore, and no wrong setting. Advice for such a case would make an administrator do harm. */
  #falseAlarm(): string | undefined {
    const { log } = this.#cluster.world;
    const line = log.slice(this.#linesRead).find((one) => /pgcm adopt|restored/.test(one));
    this.#linesRead = log.length;
    return line && `pgcm suspects a restore or a wrong setting, but there is none: ${line.trim()}`;
  }

  #badPause(): string | undefined {
    const { world, poolers, config } = this.#cluster;
    for (const pooler of poolers) {
      const { bouncer, host } = pooler;
      if (isDisturbed(host, this.#cluster)) this.#disturbedAt.set(host, world.now);
      const pause = this.#pauses.get(pooler);
      if (pause === undefined) {
        if (bouncer?.paused !== true) continue;
        const last = this.#expired.get(pooler);
        const firstSince = last !== undefined && world.now - last.end < REACTION ? last.since : world.now;
        this.#pauses.set(pooler, { since: world.now, firstSince, timeline: this.#timelineOf(pooler) });
      } else if (bouncer?.paused === true) {
        const since = Math.max(pause.since, this.#disturbedAt.get(host) ?? 0);
        if (world.now - since > config['pause-expiry'] + HOLD_TIMEOUT + REACTION)
          return `PgBouncer on ${host.name} is still paused, although each pause and hold must have expired`;
      } else {
        this.#pauses.delete(pooler);
        if (world.now - pause.since > config['pause-expiry'] - REACTION)
          this.#expired.set(pooler, { ...pause, end: world.now });
        if (!this.#mayResume(pooler, pause))
          return `PgBouncer on ${host.name} was resumed towards ${pooler.config.host ?? 'no host'}, which takes no writes`;
      }
    }
    return undefined;
  }

  #mayResume(pooler: Pooler, { since, firstSince, timeline }: Pause): boolean {
    const { world, config } = this.#cluster;
    const age = world.now - since;
    return (
      world.now - (this.#wroteAt.get(pooler.config.host ?? '') ?? 0) <= REACTION ||
      age > Math.min(config['pause-expiry'], HOLD_TIMEOUT) - REACTION ||
      world.now - firstSince > HOLD_TIMEOUT - REACTION ||
      // A PAUSE that still waits for a transaction is taken back if it fails.
      ((pooler.bouncer?.openTransactions ?? 0) > 0 && age < config['pause-timeout'] + REACTION) ||
      // A proxy trusts a new route without a probe, although that primary may have been lost since.
      this.#timelineOf(pooler) > timeline ||
      (this.#disturbedAt.get(pooler.host) ?? 0) > since - REACTION
    );
  }

  #timelineOf({ config }: Pooler): number {
    return this.#timelines.get(config.host ?? '') ?? 0;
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

/** A proxy that is stopped resumes its PgBouncer. A new one may not know the reason of a pause, or have old news. */
function isDisturbed(host: Host, { units }: Cluster): boolean {
  const runs = (port: number): boolean => host.listeners.get(port)?.process.state === 'running';
  const isStopping = units.some((unit) => unit.host === host && unit.name === 'proxy' && unit.isStopping);
  return isStopping || !runs(PROXY_PORT) || !runs(BOUNCER_PORT);
}

function leftovers({ etcd, config }: Cluster): readonly string[] {
  const prefixes = [`${config['etcd-postgres-master-key']}/`, keys.request, memberKeys.moves];
  return etcd.keys.names.filter((key) => prefixes.some((prefix) => key.startsWith(prefix)));
}

/** Why the cluster is not whole, judging by the fakes rather than by what pgcm reports. */
export function whyUnwell(cluster: Cluster): string | undefined {
  const { record, primary, members, poolers, ledger, route, commands, operations, units } = cluster;
  const server = primary?.postmaster;
  if (record === undefined || server?.takesWrites !== true || server.data.last.timeline !== record.timeline)
    return 'the primary of the record takes no writes';
  if (record.claim !== undefined) return `the record has a claim of ${record.claim.member}`;
  const streaming = [...server.senders].filter(
    ({ state, hasDiverged }) => state === 'streaming' && !hasDiverged,
  );
  if (streaming.length < members.length - 1) return 'a standby does not stream from the primary';
  if (record.entitled.size < 2) return 'no standby may be promoted';
  if (ledger.newest?.timeline !== record.timeline) return 'the primary has acknowledged no commit';
  if (route !== server.host.address) return `the route is ${route ?? 'missing'}`;
  const stuck = poolers.find(
    (one) => one.bouncer?.paused !== false || ledger.pooled.get(one)?.at(-1)?.timeline !== record.timeline,
  );
  if (stuck !== undefined) return `the client of PgBouncer on ${stuck.host.name} does not write`;
  const stopping = units.find(({ isStopping }) => isStopping);
  if (stopping !== undefined) return `${stopping.name} on ${stopping.host.name} does not end`;
  const open = [...operations.values()].find(({ outcome }) => outcome === undefined);
  if (open !== undefined) return `the operation "${open.summary}" has not ended`;
  if (commands.size > 0) return 'a command has not ended';
  return leftovers(cluster).map((key) => `etcd still has the key ${key}`)[0];
}
