import assert from 'node:assert/strict';
import type { MemberReport } from '../../src/domain/cluster/coordination.js';
import {
  NO_REPORT,
  type Answer,
  type Operation,
  type Outcome,
  type SwitchoverResult,
} from '../../src/domain/operations/operation.js';
import {
  configurationOf,
  EMPTY_SPEC,
  memberIn,
  rankOf,
  type Spec,
} from '../../src/domain/operations/spec.js';
import { holdsClients, type PauseState } from '../../src/domain/operations/upgrade.js';
import { plan } from '../../src/operations/plan.js';
import type { World, SwitchoverRun } from '../../src/operations/planning.js';
import type { HostReport } from '../../src/domain/operations/upkeep.js';
import {
  type StoredOperation,
  encodeOperation,
  decodeOperation,
} from '../../src/adapters/etcd/stores/operations/operation-format.js';
import { storedOperation } from '../support/operations.js';
import { describeFinding, type Finding } from '../../src/domain/checks/finding.js';
import { withResult } from '../../src/operations/phases.js';
import { uncoded } from '../../src/domain/problems/problem.js';

interface Member {
  readonly name: string;
  /** For how many more turns the host is off, or PostgreSQL is stopped. */
  off: number;
  stopped: number;
  /** The turn until which its report stays, although the host is off. */
  leaseEnd?: number;
  /** The max_connections in use. */
  limit: number;
  answer?: Answer | undefined;
  readonly used: Set<string>;
}

/** Members that react to the real planner, one turn at a time. */
export class SimulatedCluster {
  /** A host with a `problem` answers with it. One whose problem is `silent` never answers. */
  hosts: HostReport[] = [];
  spec: Spec = EMPTY_SPEC;
  late = 0;
  /** This member rejects every setting when it tries it. */
  failsOn = '';
  /** The next switchovers fail in these ways. */
  failures: SwitchoverResult[] = [];
  /** What the checks of a switchover refuse. */
  refusals: { readonly subject: string; readonly text: string }[] = [];
  /** What a move would lose without consent. */
  losses: readonly Finding[] = [];
  /** What the rehearsal finds about a member that was restarted. */
  spoilt = '';
  /** These members wait for a restart because of an earlier change, or an update. */
  readonly unrelated = new Map<string, Partial<Answer>>();
  /** What the primary reports until it has restarted. Meanwhile no standby can connect to it. */
  unserved: MemberReport['unserved'];
  /** Why the clients cannot be paused for a restart in place. */
  pauseProblem = '';
  /** The primary does not start with this setting. */
  primaryRejects = '';
  /** A failover promotes this member as soon as it is back from a stop, before the planner sees it stream. */
  promotedOnReturn = '';
  rival: Operation | undefined;
  turns = 0;
  resumedAt = Infinity;
  readonly actions: string[] = [];
  readonly harms: string[] = [];
  readonly #members: Member[];
  #primary = 'a';
  #timeline = 1;
  #pause: PauseState = { kind: 'none' };
  #sync: string;
  /** As it is stored, so that a planner cannot rely on anything that the store would lose. */
  #operation!: StoredOperation;

  constructor(names = ['a', 'b', 'c']) {
    this.#members = names.map((name) => ({ name, off: 0, stopped: 0, limit: 100, used: new Set() }));
    this.#sync = names[1] ?? '';
  }

  get primary(): string {
    return this.#primary;
  }

  get limits(): readonly number[] {
    return this.#members.map(({ limit }) => limit);
  }

  switchOff(name: string, { turns = Infinity, lease = 0 } = {}): void {
    Object.assign(this.#member(name), { off: turns, leaseEnd: this.turns + lease });
  }

  everUsed(name: string): readonly string[] {
    return [...this.#member(name).used];
  }

  run(request: Partial<StoredOperation>, fault?: { readonly turn: number; readonly host: string }): Outcome {
    this.#operation = storedOperation('', { id: 'x', summary: '', ...request });
    for (let waited = 0; this.turns < 2_000; this.turns += 1) {
      if (this.turns === fault?.turn) Object.assign(this.#member(fault.host), { off: 5, stopped: 1 });
      const next = plan(this.#world(waited));
      waited = next.kind === 'wait' ? waited + 1_000 : 0;
      if ('spec' in next) this.spec = next.spec;
      if (next.kind === 'end') return next;
      if (next.kind === 'step')
        this.#operation = encodeOperation({ ...next.operation, steps: [...next.operation.steps, next.text] });
      else if ('operation' in next) this.#operation = encodeOperation(withResult(next, this.#resultOf(next)));
      this.#holdClients(next.kind === 'pause');
      for (const member of this.#members) this.#act(member);
      this.hosts = this.hosts.map((host) => this.#restartServices(host));
      this.#chooseRoles();
    }
    return assert.fail(`the operation does not end in phase ${this.#operation.phase}`);
  }

  #holdClients(begins: boolean): void {
    const ended = { kind: 'ended', problems: [], notices: [], elapsed: 0 } as const;
    if (begins && this.pauseProblem !== '') this.#pause = { ...ended, problems: [this.pauseProblem] };
    else if (begins) {
      this.#pause = { kind: 'paused', elapsed: 0 };
      this.actions.push('pause');
    } else if (this.#pause.kind === 'paused' && !holdsClients(decodeOperation(this.#operation))) {
      this.#pause = ended;
      this.actions.push('resume');
      this.resumedAt = this.turns;
    }
  }

  #cannotStart(name: string): boolean {
    const member = this.#member(name);
    return name === this.#primary && member.stopped === 1 && this.primaryRejects in this.#wanted(member);
  }

  #restartServices(host: HostReport): HostReport {
    const { name, problem } = host;
    const order = this.#operation.orders.find(
      ({ member, kind }) => member === name && kind === 'restart-services',
    )?.id;
    if (order === undefined || order === host.answer?.order || problem === 'silent') return host;
    this.actions.push(`services ${name}`);
    if (this.#operation.orders.length > 1) this.harms.push('two hosts restart their services at once');
    return { ...host, old: problem === '' ? [] : host.old, answer: { order, problem } };
  }

  #member(name: string): Member {
    return this.#members.find((one) => one.name === name) ?? assert.fail(name);
  }

  #isUp(name: string): boolean {
    return this.#members.some((one) => one.name === name && one.off === 0 && one.stopped === 0);
  }

  #wanted({ name }: Member): Readonly<Record<string, string>> {
    const { trying, proposal = this.spec } = this.#operation;
    return configurationOf(trying.includes(name) ? proposal : this.spec, name).settings;
  }

  #configured(member: Member): number {
    return Number(this.#wanted(member)['max_connections'] ?? 100);
  }

  #act(member: Member): void {
    if (this.#operation.phase === 'hosts') return;
    if (member.off > 0) {
      member.off -= 1;
      return;
    }
    for (const name of Object.keys(this.#wanted(member))) member.used.add(name);
    if (this.#cannotStart(member.name)) return;
    if (member.stopped > 0 && (member.stopped -= 1) === 0) {
      member.limit = Math.max(this.#configured(member), this.#member(this.#primary).limit);
      if (member.name === this.promotedOnReturn) {
        this.promotedOnReturn = '';
        this.#promote(member.name);
      }
    }
    const order = this.#operation.orders.find((one) => one.member === member.name);
    if (order === undefined || order.id === member.answer?.order) return;
    const isPrimary = member.name === this.#primary;
    if (order.kind.startsWith('restart') || order.kind === 'rebuild') {
      if (
        !this.#isUp(this.#primary) ||
        member.stopped > 0 ||
        isPrimary !== (order.kind === 'restart-primary')
      )
        return;
      const others = this.#members.filter(({ name }) => name !== member.name && name !== this.#primary);
      if (member.name === this.#sync && others.every(({ name }) => this.#isUp(name)) && others.length > 0) {
        this.harms.push(`commits wait for ${member.name}`);
      }
      this.actions.push(`${order.kind} ${member.name}`);
      member.stopped = 2;
      if (isPrimary) this.unserved = undefined;
      else if (this.unserved !== undefined) this.harms.push(`${member.name} cannot connect again`);
    }
    const difference = member.stopped > 0 ? 0 : this.#configured(member) - member.limit;
    const { proposal = this.spec } = this.#operation;
    const limitIn = (spec: Spec): unknown => configurationOf(spec, member.name).settings['max_connections'];
    const changed = limitIn(proposal) === limitIn(this.spec) ? [] : ['max_connections'];
    const hasFailed = member.name === this.failsOn && this.#operation.trying.includes(member.name);
    member.answer = {
      ...{ order: order.id, revision: 0, isOldProgram: false, problem: hasFailed ? 'it has failed' : '' },
      ...{
        pending: difference > 0 ? ['max_connections'] : [],
        lowered: difference < 0 ? ['max_connections'] : [],
      },
      ...(order.kind === 'check' ? { pending: changed, lowered: [] } : this.unrelated.get(member.name)),
    };
  }

  #resultOf(run: SwitchoverRun): SwitchoverResult {
    if (run.kind === 'switchover') return run.hasMoved ? NO_REPORT : this.#switchOver(run.operation.to);
    const failure =
      run.kind === 'trial'
        ? (this.refusals.find(({ subject }) => !run.except.includes(subject))?.text ?? '')
        : this.spoilt;
    const losses = run.kind === 'trial' && this.losses.length > 0 && { losses: this.losses };
    return { ending: failure === '' ? 'done' : 'refused', failure, ...losses };
  }

  #switchOver(to: string): SwitchoverResult {
    const { losses } = this;
    if (losses.length > 0)
      return { ending: 'refused', failure: losses.map(describeFinding).join('; '), losses };
    const result = this.failures.shift() ?? { ending: 'done', failure: '' };
    if (result.ending === 'refused' || result.ending === 'failed') return result;
    this.actions.push(`switchover ${to}`);
    this.#member(this.#primary).stopped = 2;
    this.#promote(to);
    return result;
  }

  #promote(to: string): void {
    const member = this.#member(to);
    if (this.#operation.lowers && this.#operation.to === to) member.limit = this.#configured(member);
    [this.#primary, this.#sync] = [to, ''];
    this.#timeline += 1;
  }

  #chooseRoles(): void {
    if (!this.#isUp(this.#primary)) {
      const returns =
        ['alone', 'in-place'].includes(this.#operation.phase) && this.#member(this.#primary).off === 0;
      if (this.#isUp(this.#sync) && !returns) this.#promote(this.#sync);
      return;
    }
    const rank = (name: string): number | undefined =>
      rankOf(this.spec, name, this.#primary, this.#operation.spared);
    const names = [this.#sync, ...this.#members.map(({ name }) => name)];
    const fit = names.filter(
      (name) => name !== this.#primary && this.#isUp(name) && rank(name) !== undefined,
    );
    this.#sync = fit.sort((a, b) => (rank(a) ?? 0) - (rank(b) ?? 0))[0] ?? '';
  }

  #world(waited: number): World {
    const reports = this.#members
      .filter(({ off, leaseEnd = 0 }) => off === 0 || this.turns < leaseEnd)
      .map(({ name, stopped, answer }) => {
        const state = stopped > 0 ? 'stopped' : name === this.#primary ? 'primary' : 'standby';
        const readers = memberIn(this.spec, name).maintenance ? 'gone' : 'welcome';
        const unserved = name === this.#primary ? this.unserved : undefined;
        return {
          name,
          state,
          answer,
          readers,
          unserved,
          problem: this.#cannotStart(name) ? uncoded('it exits') : undefined,
          streams: state === 'standby',
          obeys: true,
        } as MemberReport;
      });
    return {
      ...{ record: undefined, pause: this.#pause, trial: { kind: 'none' } },
      ...{
        operation: decodeOperation(this.#operation),
        spec: this.spec,
        reports,
        waited,
        late: this.late,
        maintenance: false,
      },
      members: this.#members.map(({ name }) => name),
      hosts: this.hosts,
      rival: this.rival,
      primary: this.#isUp(this.#primary) ? this.#primary : '',
      ...{
        lastPrimary: this.#primary,
        timeline: this.#timeline,
        highest: this.#timeline,
        now: new Date(0).toISOString(),
      },
      entitled: this.#sync === '' ? [] : [this.#sync],
      isStrict: this.spec.syncMode === 'strict',
    };
  }
}
