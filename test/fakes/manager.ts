import { parseAddress } from '../../src/domain/address.js';
import type { TopologyMember, Topology } from '../../src/domain/cluster/topology.js';
import type {
  ClusterHint,
  ClusterManager,
  ClusterView,
  ViewAttempt,
} from '../../src/domain/cluster/cluster.js';
import { PgcmError } from '../../src/domain/errors.js';
import type { ManagerInspection } from '../../src/domain/checks/inspection.js';
import { PacemakerPoller } from '../../src/managers/pacemaker/cluster-poller.js';
import { monotonic } from '../../src/util/time/clock.js';
import { WakeUp } from '../../src/util/tasks/wake-up.js';
import type { Finding } from '../../src/domain/checks/finding.js';

/** A healthy cluster: pg01 is the primary, pg02 is the synchronous standby, and pg03 has sync_state `potential`. */
export function healthyTopology(): Topology {
  return {
    quorum: true,
    primary: { kind: 'one', name: 'pg01' },
    members: [
      member('pg01', { role: 'primary' }),
      member('pg02', { syncState: 'sync' }),
      member('pg03', { syncState: 'potential' }),
    ],
  };
}

export function member(name: string, rest: Partial<TopologyMember> = {}): TopologyMember {
  return { name, role: 'standby', syncState: 'unknown', online: true, unclean: false, ...rest };
}

/** Adds addresses to a topology: pg01 gets 10.77.0.11, pg02 gets 10.77.0.12, and so on. */
export function viewOf(topology: Topology): ClusterView {
  const addresses = topology.members.map(
    ({ name }) => [name, parseAddress(`10.77.0.1${name.slice(-1)}`)] as const,
  );
  return { topology, addresses: new Map(addresses) };
}

/**
 * Stands in for a cluster manager such as Pacemaker or Patroni, and reports each change at once. pgcm calls hint() to
 * announce an expected change. A real implementation then adjusts its polling rate, but this fake only records the
 * call.
 */
export class FakeManager implements ClusterManager {
  readonly name: string = 'pacemaker';
  readonly maxSilence = 1_000;
  /** The targets of all requested switchovers. */
  readonly moved: string[] = [];
  /** The ids of all switchover requests that were not cancelled. A repeated request appears twice. */
  readonly requests: string[] = [];
  readonly obstacles: Finding[] = [];
  rejoined = 0;
  local = 'pg01';
  /** If this is set, every attempt to read the cluster state fails with this error. */
  failure: Error | undefined;
  looks = 0;
  readonly hints: ClusterHint[] = [];
  #topology: Topology = healthyTopology();
  readonly #change = new WakeUp();

  get topology(): Topology {
    return this.#topology;
  }

  set topology(topology: Topology) {
    this.#topology = topology;
    this.#change.now();
  }

  localName(): Promise<string> {
    return Promise.resolve(this.local);
  }

  /** Returns the current cluster state. Tests can replace this method. */
  see(): Promise<Topology> {
    this.looks += 1;
    return this.failure === undefined ? Promise.resolve(this.topology) : Promise.reject(this.failure);
  }

  async look(): Promise<ClusterView> {
    return viewOf(await this.see());
  }

  async follow(onAttempt: (attempt: ViewAttempt) => void, signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const began = monotonic();
      try {
        onAttempt({ began, kind: 'seen', view: await this.look() });
      } catch (error) {
        onAttempt({ began, kind: 'failed', error });
      }
      await this.#change.wait(this.maxSilence / 2, signal);
    }
  }

  hint(hint: ClusterHint): void {
    this.hints.push(hint);
  }

  switchover(name: string, id: string): Promise<void> {
    this.moved.push(name);
    this.requests.push(id);
    return Promise.resolve();
  }

  cancelSwitchover(id: string | undefined): Promise<readonly string[]> {
    const gone = this.requests.filter((one) => id === undefined || one === id);
    for (const one of gone) this.requests.splice(this.requests.indexOf(one), 1);
    return Promise.resolve([...new Set(gone)]);
  }

  leftovers(): Promise<readonly string[]> {
    return Promise.resolve([...new Set(this.requests)]);
  }

  async inspect(): Promise<ManagerInspection> {
    return { topology: await this.see(), obstacles: this.obstacles, moves: await this.leftovers() };
  }

  rejoin(): Promise<void> {
    const role = this.topology.members.find(({ name }) => name === this.local)?.role;
    if (role === 'primary') {
      return Promise.reject(new PgcmError('refused', `${this.local} is the primary`));
    }
    this.rejoined += 1;
    return Promise.resolve();
  }

  rejoinCommands(name: string): Promise<readonly string[]> {
    return Promise.resolve([`rejoin ${name}`]);
  }

  dataDirectory(): Promise<string | undefined> {
    return Promise.resolve(undefined);
  }
}

/** A fake cluster manager that must be polled, like Pacemaker. */
export class PolledManager extends FakeManager {
  /** The time between two polls while the cluster is idle, in ms. Set this before `follow` or `hint` is called. */
  pollInterval = 20;
  #poller: PacemakerPoller | undefined;

  override follow(onAttempt: (attempt: ViewAttempt) => void, signal: AbortSignal): Promise<void> {
    return this.#polling().run(onAttempt, signal);
  }

  override hint(hint: ClusterHint): void {
    this.#polling().hint(hint);
  }

  #polling(): PacemakerPoller {
    this.#poller ??= new PacemakerPoller({ look: () => this.look(), pollInterval: this.pollInterval });
    return this.#poller;
  }
}
