import type { UnloggedTables } from '../../src/domain/checks/checkup.js';
import type { SeenRecord } from '../../src/domain/replication/entitlement.js';
import { parseAddress } from '../../src/domain/address.js';
import type { Located } from '../../src/domain/cluster/topology.js';
import { describeError, type PgcmError } from '../../src/domain/errors.js';
import type { NodeInspection } from '../../src/domain/checks/inspection.js';
import type { Mandate } from '../../src/domain/cluster/mandate.js';
import type {
  NodeHealth,
  NodeService,
  PauseOrder,
  Probe,
  RejoinOrder,
  RejoinOutcome,
  SessionsOrder,
  Terminated,
  TargetOrder,
  TargetState,
  TerminateOrder,
} from '../../src/domain/cluster/node-api.js';
import { untilAborted } from '../../src/util/time/deadline.js';
import { healthyTopology } from './manager.js';
import { Statement } from '../../src/domain/checks/statements.js';
import { asNotice, type Finding } from '../../src/domain/checks/finding.js';
import { withoutSubject } from '../../src/domain/checks/away.js';
import { pacemakerFinding } from '../../src/managers/pacemaker/explain/wording.js';

export const mandate: Mandate = {
  switchover: '3f0c9b1e-7a52-4a53-9d0e-1c2b3a4d5e6f',
  // A floating-point number cannot hold this value (2^53 + 1). So the tests catch code that converts it to `number`.
  lockRevision: 9_007_199_254_740_993n,
};

/** The obstacle of a member that Pacemaker keeps in standby mode. */
export const awayObstacle = (member: string): Finding =>
  withoutSubject(
    asNotice(pacemakerFinding('pacemaker-node-away', member, { causes: ['standby'], hasLockFile: false })),
  );

/** A sample `inspect` response from a primary, with data in every section. */
export function inspection(): NodeInspection {
  return {
    node: 'pg01',
    proxy: 'pg01-proxy',
    manager: {
      topology: healthyTopology(),
      obstacles: [
        withoutSubject(
          pacemakerFinding('pacemaker-ban', 'pg02', { id: 'cli-ban-x', resource: 'pg', role: 'Promoted' }),
        ),
      ],
      moves: [mandate.switchover],
    },
    postgres: {
      systemIdentifier: '18446744073709551615',
      inRecovery: false,
      timeline: 7,
      receiving: false,
      senders: [
        {
          name: 'pg02',
          address: '10.77.0.12',
          state: 'streaming',
          syncState: 'sync',
          lag: 0,
          stale: undefined,
        },
        {
          name: 'backup',
          address: undefined,
          state: 'backup',
          syncState: 'async',
          lag: undefined,
          stale: 'no reply for 40s',
        },
      ],
      transactions: [
        {
          pid: 4711,
          user: 'app',
          database: 'shop',
          application: 'psql',
          address: '',
          age: 61_000,
          state: 'idle in transaction',
          query: new Statement('SELECT 1'),
        },
      ],
    },
    bouncers: [
      { name: '/run/a', error: '', sessionPooled: ['shop'], queryWaitTimeout: 0 },
      { name: '/run/b', error: 'nothing listens there', sessionPooled: [], queryWaitTimeout: undefined },
      { name: '/run/c', error: '', sessionPooled: [], queryWaitTimeout: 120_000 },
    ],
    problems: ['etcd: no answer'],
  };
}

/** A fake of the gRPC service that `pgcm failover` calls on each node. It records the calls that change something. */
export class FakeNode implements NodeService {
  /** All successful calls that change something, with their arguments. */
  readonly calls: unknown[][] = [];
  readonly ended: readonly Terminated[] = [{ pid: 4711, user: 'app', age: 61_000 }];
  found: NodeInspection = inspection();
  rejoined: RejoinOutcome = { kind: 'streaming', already: false };
  /** If this is set, all calls that would change something fail with this error. */
  failure: PgcmError | undefined;
  /** If this is true, health checks hang. */
  hangs = false;
  /** The number of health checks so far. */
  asked = 0;

  async healthCheck(signal?: AbortSignal): Promise<NodeHealth> {
    this.asked += 1;
    let message = 'etcd: no answer';
    if (this.hangs && signal !== undefined) {
      await untilAborted(signal);
      message = describeError(signal.reason);
    }
    return { healthy: false, node: 'pg01', parts: [{ part: 'etcd', healthy: false, message }] };
  }

  inspect(): Promise<NodeInspection> {
    return Promise.resolve(this.found);
  }

  unloggedTables(): Promise<UnloggedTables> {
    return Promise.resolve({ names: ['app.public.carts'], count: 3, skipped: ['shop'] });
  }

  recordSeen(): Promise<SeenRecord | undefined> {
    return Promise.resolve({ system: '7300000000000000000', timeline: 4, counter: 17 });
  }

  /** Records the `wait` argument of each probe() call. A real node waits up to `wait` ms for its promotion. */
  readonly waits: number[] = [];

  probe(wait: number): Promise<Probe> {
    this.waits.push(wait);
    return Promise.resolve({ inRecovery: false, timeline: 3, takesWrites: true });
  }

  pause(order: PauseOrder, on: Mandate | undefined): Promise<void> {
    return this.#act(undefined, 'pause', order, on);
  }

  resume(target: string | undefined, timeout: number, on: Mandate | undefined): Promise<void> {
    return this.#act(undefined, 'resume', target, timeout, on);
  }

  migrate(member: string | undefined, on: Mandate | undefined): Promise<Located> {
    return this.#act({ name: 'pg02', address: parseAddress('10.77.0.12') }, 'migrate', member, on);
  }

  unmigrate(on: Mandate | undefined): Promise<void> {
    return this.#act(undefined, 'unmigrate', on);
  }

  checkpoint(on: Mandate): Promise<void> {
    return this.#act(undefined, 'checkpoint', on);
  }

  prepareTarget(order: TargetOrder, on: Mandate): Promise<TargetState> {
    return this.#act<TargetState>('ready', 'prepareTarget', order, on);
  }

  terminate(order: TerminateOrder, on: Mandate): Promise<readonly Terminated[]> {
    return this.#act(this.ended, 'terminate', order, on);
  }

  endSessions(order: SessionsOrder, on: Mandate): Promise<readonly number[]> {
    return this.#act(order.pids.slice(1), 'endSessions', order, on);
  }

  rejoin(order: RejoinOrder, on: Mandate): Promise<RejoinOutcome> {
    return this.#act(this.rejoined, 'rejoin', order, on);
  }

  #act<T>(answer: T, ...call: unknown[]): Promise<T> {
    if (this.failure !== undefined) return Promise.reject(this.failure);
    this.calls.push(call);
    return Promise.resolve(answer);
  }
}
