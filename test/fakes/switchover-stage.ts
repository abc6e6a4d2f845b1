import assert from 'node:assert/strict';
import { mock, type Mock } from 'node:test';
import type { NodeApi } from '../../src/domain/cluster/node-api.js';
import type { Located, Topology } from '../../src/domain/cluster/topology.js';
import type { ProxyState } from '../../src/domain/cluster/switchover.js';
import { PgcmError } from '../../src/domain/errors.js';
import {
  planOf,
  type PlannedMove,
  type SwitchoverContext,
  type SwitchoverOptions,
} from '../../src/operations/switchover/context.js';
import { examine } from '../../src/operations/switchover/examine.js';
import { pause } from '../../src/operations/switchover/steps/pause.js';
import { monotonic } from '../../src/util/time/clock.js';
import { abortError, sleep } from '../../src/util/time/deadline.js';
import { checkupWith } from './checkup.js';
import { proxyOf } from './proxies.js';
import { never } from './switchover-run.js';
import { FakeCluster } from './switchover.js';

/** All values differ, so that a test notices if a step uses the wrong one. */
export const limits = {
  healthCheckTimeout: 700,
  lockTimeout: 900,
  checkpointTimeout: 20_000,
  catchUpTimeout: 4_000,
  handoverTimeout: 1_100,
  pauseTimeout: 1_500,
  pauseExpiry: 25_000,
  resumeTimeout: 600,
  moveTimeout: 5_000,
  promoteTimeout: 8_000,
  rejoinTimeout: 3_000,
  etcdTimeout: 800,
} as const;

export const mandate = { switchover: 'test', lockRevision: 7n, handover: limits.handoverTimeout };

type Call =
  | 'pause'
  | 'resume'
  | 'migrate'
  | 'unmigrate'
  | 'probe'
  | 'checkpoint'
  | 'prepareTarget'
  | 'rejoin';

/** A cluster in the middle of a switchover from pg01 to pg02, for tests of single steps. */
export class Stage extends FakeCluster {
  state: SwitchoverContext = this.context(limits);
  readonly target: Located = { name: 'pg02', address: this.addressOf('pg02') };

  constructor() {
    super();
    this.timeline = 4;
    this.join('app01');
  }

  native(parts: Partial<Topology> = {}): this {
    for (const name of this.names) {
      this.inspections.set(name, ({ manager = assert.fail(), ...found }) => ({
        ...found,
        manager: { ...manager, topology: { ...manager.topology, handsOver: true, ...parts } },
        checkup: checkupWith(),
      }));
    }
    return this;
  }

  async afterCheck(options: Partial<SwitchoverOptions> = {}): Promise<void> {
    this.state = { ...this.state, options: { ...this.state.options, ...options } };
    await examine(this.state, never, 0);
    this.deeds.length = 0;
  }

  async afterLock(options: Partial<SwitchoverOptions> = {}): Promise<void> {
    this.state.held = await this.state.lock.acquire(this.state.holder, never);
    await this.afterCheck(options);
  }

  async afterPause(options: Partial<SwitchoverOptions> = {}): Promise<void> {
    await this.afterLock(options);
    await pause.run(this.state, never);
    this.deeds.length = 0;
  }

  async afterMove(options: Partial<SwitchoverOptions> = {}): Promise<void> {
    await this.afterPause(options);
    this.promote('pg02');
    const { reading } = this.routes;
    assert.ok(reading.kind === 'route');
    this.state.move = { kind: 'done', target: this.target, route: reading.route };
  }

  replan(parts: Partial<PlannedMove>): void {
    this.state.plan = { ...planOf(this.state), ...parts };
  }

  /** From now on, this proxy reports only what the test says. */
  report(id: string, parts: Partial<ProxyState> = {}): void {
    this.deaf.add(id);
    this.proxies.put(proxyOf(id, parts));
  }

  api(name: string): NodeApi {
    return this.state.apis.find(({ endpoint }) => endpoint.startsWith(name)) ?? assert.fail();
  }

  /** @returns a function that lists the arguments of all calls so far, without the signal */
  spy(name: string, call: Call): () => unknown[][] {
    const spied: Mock<NodeApi[Call]> = mock.method(this.api(name), call);
    return () => spied.mock.calls.map((one) => one.arguments.slice(0, -1));
  }

  did(prefix: string): readonly string[] {
    return this.deeds.filter((deed) => deed.startsWith(prefix)).map((deed) => deed.slice(prefix.length + 1));
  }

  get warnings(): readonly string[] {
    return this.log.lines.filter(({ level }) => level === 'warn').map(({ msg = '' }) => msg);
  }

  /** Gives the next calls these answers. The last one repeats. */
  answers(deed: string, ...answers: readonly Answer[]): void {
    let calls = 0;
    this.faults.set(deed, async (signal) => {
      const answer = answers[Math.min(calls++, answers.length - 1)] ?? 0;
      if (typeof answer === 'string') throw new PgcmError(answer, `${deed}: ${answer}`);
      if (answer > 0 && (await sleep(answer, signal)) === 'aborted') throw abortError(signal, deed);
    });
  }

  /** @returns `ok` or the code of the error, and the duration */
  async outcome(step: Step, signal = never): Promise<readonly [string, number]> {
    const began = monotonic();
    const end = await this.run(step, signal).then(
      () => 'ok',
      (error: unknown) => (error instanceof PgcmError ? error.code : String(error)),
    );
    return [end, monotonic() - began];
  }

  run(step: Step, signal = never): Promise<unknown> {
    return step.run(this.state, signal);
  }
}

interface Step {
  run(context: SwitchoverContext, signal: AbortSignal): Promise<unknown>;
}

/** A failure with this code, or a success after so many milliseconds. */
export type Answer = PgcmError['code'] | number;
