import { isDeepStrictEqual } from 'node:util';
import type { Finding } from '../../domain/checks/finding.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { runWithDeadline } from '../../util/time/deadline.js';
import { Cib, type CibConstraint } from './cib.js';
import { requestXml, type Followers } from './moves.js';
import { isPromotedRole, readPlan, type PlannedAction, type SchedulerPlan } from './plan.js';
import type { PacemakerTools } from './tools.js';
import { pacemakerFinding } from './explain/wording.js';

export type ForecastTools = Pick<PacemakerTools, 'cib' | 'schedule' | 'outcome'>;

interface Way {
  readonly plan: SchedulerPlan;
  readonly followers?: Followers;
}

interface LastForecast {
  readonly member: string;
  readonly at: Milliseconds;
  /** Set if the request must send these resources along. */
  followers?: Followers | undefined;
}

/** The check of a switchover precedes its pause by a checkpoint. Clients need not wait for a second forecast. */
const VALID_FOR: Milliseconds = 10 * 60_000;

/** The search for the blocking constraint stops after `cause`, and the refusal then does not name it. Without a recent forecast, paused clients wait for one. */
const LIMITS = { cause: 3_000, inPause: 1_000 } satisfies Record<string, Milliseconds>;

/** The search for the cause of a refusal runs the scheduler once for each constraint. */
const MOST_SUSPECTS = 24;

/** The cause is the last constraint that spoils the move. A ban is a likelier mistake than the colocation that it acts through. */
const SUSPECTED_LAST: readonly CibConstraint['kind'][] = ['order', 'colocation', 'ticket', 'location'];

/** Asks Pacemaker's scheduler what a request to move the primary would do. It works on a copy of the CIB. */
export class Forecaster {
  readonly #tools: ForecastTools;
  readonly #resource: string;
  readonly #causeLimit: Milliseconds;
  #last: LastForecast | undefined;

  /** @param resource the id of the promotable clone */
  constructor(tools: ForecastTools, resource: string, causeLimit = LIMITS.cause) {
    this.#causeLimit = causeLimit;
    this.#tools = tools;
    this.#resource = resource;
  }

  /** @throws PgcmError if the scheduler cannot be asked */
  async of(member: string, signal: AbortSignal): Promise<readonly Finding[]> {
    const last: LastForecast = { member, at: monotonic() };
    this.#last = last;
    const cib = new Cib(await this.#tools.cib(signal));
    const way = await this.#findWay(cib, cib.constraints, member, signal);
    if (way === undefined) return [await this.#refusal(cib, member, signal)];
    last.followers = way.followers;
    // A plain request has always been accepted, and the old primary may not become promotable again. So this only warns.
    const isPlain = way.followers === undefined && cib.constraints.length > 0;
    const returns = isPlain && (await this.#returns(cib, cib.constraints, member, way, signal));
    return [
      ...effectsOf(way.plan),
      ...(returns ? [pacemakerFinding('pacemaker-may-move-back', [], { target: member })] : []),
    ];
  }

  /** Never throws: without a forecast, the request has no followers. */
  async followersFor(member: string, signal: AbortSignal): Promise<Followers | undefined> {
    const last = this.#last;
    if (last?.member === member && monotonic() - last.at < VALID_FOR) return last.followers;
    const way = await runWithDeadline('asking the scheduler', LIMITS.inPause, signal, async (on) => {
      const cib = new Cib(await this.#tools.cib(on));
      return this.#findWay(cib, cib.constraints, member, on);
    }).catch(() => undefined);
    return way?.followers;
  }

  /** Tries a request without followers first, because a failing target would stop them. */
  async #findWay(
    cib: Cib,
    constraints: readonly CibConstraint[],
    member: string,
    signal: AbortSignal,
  ): Promise<Way | undefined> {
    const planOf = async (request: readonly string[]): Promise<SchedulerPlan> => {
      const xml = cib.withConstraints([...constraints.map((one) => one.xml), ...request]);
      return readPlan(await this.#tools.schedule(xml, signal), this.#resource);
    };
    const planWith = (to: string, followers?: Followers): Promise<SchedulerPlan> =>
      planOf(requestXml(this.#resource, to, 'forecast', followers));
    const plain = await planWith(member);
    const resources = colocatedWithPrimary(constraints, [this.#resource, ...plain.primitives]);
    const works = async ({ promotes, others }: SchedulerPlan): Promise<boolean> => {
      const stuck = others.filter(strandsResource);
      if (promotes !== member || stuck.some(({ resource }) => resources.includes(resource))) return false;
      if (stuck.length === 0) return true;
      // What is stuck without the request too does not depend on the primary.
      const { others: anyway } = await planOf([]);
      return stuck.every((one) => anyway.some((other) => isDeepStrictEqual(one, other)));
    };
    if (await works(plain)) return { plan: plain };
    const score = plain.primitives.map((id) => `master-${id}`).find((name) => cib.hasAttribute(name));
    if (score === undefined || resources.length === 0) return undefined;
    const followers = { resources, score };
    const plan = await planWith(member, followers);
    if (plan.others.some(({ action }) => action === 'stop') || !(await works(plan))) return undefined;
    // To the request, a target that has failed is like one that does not exist. The primary must then stay.
    if ((await planWith(`${member}.failed`, followers)).demotes) return undefined;
    const way = { plan, followers };
    return (await this.#returns(cib, constraints, member, way, signal)) ? undefined : way;
  }

  /** Whether the primary would leave `member` again once the request is withdrawn. No client is paused then. */
  async #returns(
    cib: Cib,
    constraints: readonly CibConstraint[],
    member: string,
    { plan: { from, primitives, others }, followers }: Way,
    signal: AbortSignal,
  ): Promise<boolean> {
    if (from === undefined) return false;
    const kept = constraints.map(({ xml }) => xml);
    const request = requestXml(this.#resource, member, 'forecast', followers);
    // The simulation runs no agent. A real one gives the two nodes each other's promotion score and state.
    const isOfAgent = (name: string): boolean =>
      primitives.some((id) => name === `master-${id}` || name.startsWith(`${id}-`));
    // This step fails if a newer Pacemaker has written the CIB. The rest of the forecast is still of use.
    const after = await this.#tools.outcome(cib.withConstraints([...kept, ...request]), signal).catch(() => {
      signal.throwIfAborted();
      return undefined;
    });
    if (after === undefined) return false;
    // The request may be withdrawn before the followers have started, when their stickiness holds nothing yet.
    const moving = followers === undefined ? [] : others.filter(({ action }) => action === 'move');
    const settled = new Cib(after)
      .withoutHistoryOf(moving.map(({ resource }) => resource))
      .withAttributesExchanged(from, member, isOfAgent)
      .withConstraints(kept);
    return readPlan(await this.#tools.schedule(settled, signal), this.#resource).demotes;
  }

  async #refusal(cib: Cib, member: string, signal: AbortSignal): Promise<Finding> {
    const causes = await runWithDeadline('finding the cause', this.#causeLimit, signal, (on) =>
      this.#causes(cib, member, on),
    ).catch(() => []);
    return causes.length === 0
      ? pacemakerFinding('pacemaker-refuses-move', [], { target: member })
      : pacemakerFinding('pacemaker-constraints-block', [], { target: member, causes });
  }

  /** The constraints without which the move would work. Empty if it would not work without any. */
  async #causes(cib: Cib, member: string, signal: AbortSignal): Promise<readonly CibConstraint[]> {
    const rank = ({ kind }: CibConstraint): number => SUSPECTED_LAST.indexOf(kind);
    const all = cib.constraints.toSorted((one, other) => rank(one) - rank(other));
    const [harmless, causes] = [all.slice(0, -MOST_SUSPECTS), [] as CibConstraint[]];
    const works = async (constraints: readonly CibConstraint[]): Promise<boolean> =>
      (await this.#findWay(cib, constraints, member, signal)) !== undefined;
    if (!(await works(harmless))) return [];
    for (const one of all.slice(-MOST_SUSPECTS))
      ((await works([...harmless, one])) ? harmless : causes).push(one);
    return causes;
  }
}

/** Whether a running resource would stay behind, or stop and not start again. A start concerns none that runs. */
const strandsResource = ({ action, isBlocked, lacksPrerequisite }: PlannedAction): boolean =>
  action !== 'start' && (isBlocked || lacksPrerequisite);

/** @param own the ids of the clone and of its resources */
function colocatedWithPrimary(
  constraints: readonly CibConstraint[],
  own: readonly string[],
): readonly string[] {
  const ids = constraints
    .filter(({ kind, isNegative }) => kind === 'colocation' && !isNegative)
    .filter(({ resources }) => resources.some(({ id, role }) => own.includes(id) && isPromotedRole(role)))
    .flatMap(({ resources }) =>
      resources.filter(({ id, role }) => !own.includes(id) && !isPromotedRole(role)),
    );
  return [...new Set(ids.map(({ id }) => id))];
}

function effectsOf(plan: SchedulerPlan): readonly Finding[] {
  const actions = plan.others.filter(({ isBlocked }) => !isBlocked);
  return actions.length === 0 ? [] : [pacemakerFinding('pacemaker-moves-along', [], { actions })];
}
