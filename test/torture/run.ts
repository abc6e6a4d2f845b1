import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { machineClock } from '../../bench/common/clock.js';
import { messageOf } from '../../playground/errors.js';
import type { Cluster } from '../acceptance/cluster.js';
import { testWithoutOneNode, waitUntilHealthy } from './recovery.js';
import { Administrator } from './administrator.js';
import { createArchive } from './archive.js';
import { switchOverAndKillRelay } from './carry.js';
import { violations } from './checks.js';
import { FaultSchedule, type Storm } from './schedule.js';
import { collectEvidence, lastErrors } from './evidence.js';
import { faultKinds, kindsWith, type FaultKind } from './kinds.js';
import { longestStall, primaryPeriods } from './ledger.js';
import { MistakeSchedule, needsArchive, type PlannedMistake } from './mistake-schedule.js';
import { Operations } from './operations.js';
import type { TortureOptions } from './options.js';
import { testOutdatedRecord } from './outdated-record.js';
import { Random } from './random.js';
import { Site } from './site.js';
import { causeFailover, causeFaults, switchOn, endLeftoverFaults } from './storm.js';
import { Timeline } from './timeline.js';
import { Writers } from './writers.js';

const minuteMs = 60_000;
/**
 * If the test is killed, it cannot stop its database clients. So the clients exit by themselves, this many seconds
 * after the run's time limit.
 */
const spareSeconds = 1_200;
const followMs = 250;
const quickSwitchOnMs = 1_000;
const minFaultsPerMinute = 6;
/**
 * A run of at least this many minutes must include every kind of fault.
 *
 * Faults come in bursts, called storms. A few kinds of fault, the openers, can occur only at the start of a storm. With
 * `--opener`, every storm uses the same opener, so the other openers never occur. Such a run is therefore exempt.
 */
const minutesForAll = 10;

export interface TortureResult {
  readonly violations: readonly string[];
  readonly figures: Readonly<Record<string, unknown>>;
  /** The folder with the test's log, timeline.txt. If a check fails, the logs of all hosts are saved here too. */
  readonly folder: string;
}

/** On a slow machine, the test may extend the requested duration by up to this factor. */
const maxExtension = 3;

/**
 * Runs a series of storms (bursts of faults), and checks the cluster after each one. Stops when the time is up or a
 * check finds a violation, such as a lost commit.
 */
export async function torture(
  cluster: Cluster,
  options: TortureOptions,
  print: (line: string) => void,
  signal: AbortSignal,
): Promise<TortureResult> {
  const folder = join(options.out, `seed-${options.seed}-${new Date().toISOString().replaceAll(':', '')}`);
  mkdirSync(folder, { recursive: true });
  if (needsArchive(options.mistakes)) await createArchive(cluster);
  const timeline = new Timeline(join(folder, 'timeline.txt'), print);
  const say = (what: string): void => timeline.say(what);
  const stop = new AbortController();
  const ended = AbortSignal.any([signal, stop.signal]);
  say(`this log begins at ${new Date().toISOString()}; mistakes: ${options.mistakes.join(', ') || 'none'}`);
  const writers = await Writers.start(cluster, maxExtension * options.minutes * 60 + spareSeconds);
  const site = new Site(cluster, writers, (what) => say(`  problem of the test itself: ${what}`), ended);
  const follow = setInterval(() => timeline.follow(writers.records), followMs);
  const manager = options.cluster === 'native' ? 'native' : `pacemaker; resource agent: ${options.agent}`;
  say(`seed: ${options.seed}; cluster: ${manager}; fencing: ${options.fencing ? 'on' : 'off'}`);
  try {
    const schedule = new TortureRun(site, options, say, ended);
    const found = await schedule.run().catch((error: unknown) => {
      ended.throwIfAborted();
      return [`the test could not go on: ${messageOf(error)}`];
    });
    if (found.length > 0) {
      await collectEvidence(site, folder);
      for (const error of await lastErrors(site)) say(error);
    }
    for (const violation of found) say(`VIOLATION: ${violation}`);
    return { violations: found, folder, figures: { ...schedule.figures(), violations: found.length } };
  } finally {
    stop.abort();
    clearInterval(follow);
    await writers
      .stop()
      .catch((error: unknown) => say(`  the clients did not stop properly: ${messageOf(error)}`));
    await Promise.all(site.commands);
  }
}

/** One run: storms, recoveries and checks. */
class TortureRun {
  readonly #start = machineClock();
  /** The faults that have happened. */
  readonly #faults: FaultKind[] = [];
  readonly #recoveries: number[] = [];
  readonly #absences: number[] = [];
  readonly #administrator: Administrator;
  readonly #operations: Operations | undefined;
  /** Set if a switchover comes before each storm. */
  readonly #carrying: Random | undefined;

  constructor(
    private readonly site: Site,
    private readonly options: TortureOptions,
    private readonly say: (what: string) => void,
    private readonly signal: AbortSignal,
  ) {
    this.#administrator = new Administrator(site, options.mistakes, say, signal);
    // An operation or a switchover could hide a planted bug.
    const operates = options.cluster === 'native' && options.plant === undefined;
    this.#operations = operates ? new Operations(site, options.seed, say) : undefined;
    this.#carrying = operates ? new Random(options.seed) : undefined;
  }

  /** Runs storms until the time is up or a check fails. @returns the violations found */
  async run(): Promise<readonly string[]> {
    const schedule = new FaultSchedule(this.options.seed, this.options.cluster, this.options.opener);
    const mistakes = new MistakeSchedule(this.options.seed, this.options.mistakes);
    await this.#administrator.prepare();
    const first = await this.#recover();
    if (first.length > 0) return first;
    await this.#administrator.begin();
    while (this.#shouldContinue()) {
      const wrong = await this.#carrySessions();
      if (wrong.length > 0) return wrong;
      const storm = schedule.next();
      const found = await this.#runStorm(storm, mistakes.next());
      const planned = [...storm.chain, ...storm.faults].map(({ kind }) => kind);
      schedule.again(planned.filter((kind) => !this.#faults.includes(kind)));
      if (found.length > 0) return found;
    }
    const missing = this.#coverageViolations();
    if (missing.length > 0) return missing;
    const found = this.options.cluster === 'native' ? await this.#restoreEtcd() : [];
    return found.length > 0 ? found : this.#administrator.restoreViolations();
  }

  async #carrySessions(): Promise<readonly string[]> {
    if (this.#carrying === undefined) return [];
    await switchOverAndKillRelay(this.site, this.#carrying, this.say, this.signal);
    return this.#recover();
  }

  async #restoreEtcd(): Promise<readonly string[]> {
    const violation = await testOutdatedRecord(this.site, this.say).catch((error: unknown) => {
      this.signal.throwIfAborted();
      return messageOf(error);
    });
    return violation === undefined ? this.#recover() : [violation, ...(await this.#checkAnyway())];
  }

  /** If a slow machine has produced too few faults, the run is extended. */
  #shouldContinue(): boolean {
    const minutes = (machineClock() - this.#start) / minuteMs;
    if (minutes < this.options.minutes) return true;
    if (minutes >= maxExtension * this.options.minutes) return false;
    return this.#coverageViolations().length > 0 || !this.#hasMostKinds();
  }

  /** A short run cannot include every kind of fault and mistake, but it aims for more than half of each. */
  #hasMostKinds(): boolean {
    const { mistakes } = this.options;
    const isMost = (seen: readonly string[], all: readonly string[]): boolean =>
      all.length === 0 || new Set(seen).size > all.length / 2;
    return isMost(this.#faults, faultKinds) && isMost(this.#administrator.made, mistakes);
  }

  /** A run with too few faults, or too few kinds of faults, proves nothing. So report such a run as a violation. */
  #coverageViolations(): readonly string[] {
    const { minutes, cluster, opener, mistakes } = this.options;
    // Use the requested duration, not the elapsed time, so that an extended run does not need even more faults.
    const least = minFaultsPerMinute * minutes;
    const few = this.#faults.length < least;
    const missing =
      minutes < minutesForAll || opener !== undefined
        ? []
        : kindsWith(cluster).filter((kind) => !this.#faults.includes(kind));
    const unmade =
      minutes < minutesForAll ? [] : mistakes.filter((kind) => !this.#administrator.made.includes(kind));
    const mustCarry = this.#carrying !== undefined && minutes > 0;
    return [
      ...(mustCarry && this.site.writers.count('carried') === 0
        ? [`no session was carried in ${minutes} minutes`]
        : []),
      ...(unmade.length > 0
        ? [`these kinds of mistakes did not happen in ${minutes} minutes: ${unmade.join(', ')}`]
        : []),
      ...(few
        ? [`only ${this.#faults.length} faults happened in ${minutes} minutes; at least ${least} are needed`]
        : []),
      ...(missing.length > 0
        ? [`these kinds of faults did not happen in ${minutes} minutes: ${missing.join(', ')}`]
        : []),
    ];
  }

  async #runStorm(storm: Storm, mistakes: readonly PlannedMistake[]): Promise<readonly string[]> {
    const { site, say } = this;
    const quiet = new AbortController();
    const delays = [...storm.fencedFor];
    let isStormy = true;
    const after = (): number => (isStormy ? (delays.pop() ?? quickSwitchOnMs) : quickSwitchOnMs);
    const watching = switchOn(site, after, say, AbortSignal.any([quiet.signal, this.signal]));
    try {
      const inChain = await this.#runChain(storm);
      if (inChain.length > 0) return inChain;
      if (storm.number === 1) await this.#operations?.schedule();
      const { ended } = await this.#administrator.accompany(mistakes);
      const [caused] = await Promise.all([
        causeFaults(site, storm, say, this.signal),
        this.#operations?.request(),
      ]);
      this.#faults.push(...caused);
      isStormy = false;
      await endLeftoverFaults(site);
      await ended;
      let found = [...((await this.#operations?.untilEnded()) ?? []), ...(await this.#recover())];
      if (found.length === 0 && (await this.#administrator.afterStorm(mistakes)))
        found = [...(await this.#recover())];
      return found.length > 0 || storm.absent === undefined ? found : await this.#removeOneNode(storm.absent);
    } finally {
      quiet.abort();
      await watching;
    }
  }

  async #runChain({ number, chain }: Storm): Promise<readonly string[]> {
    for (const [index, fault] of chain.entries()) {
      this.say(`failover ${index + 1} of ${chain.length} before storm ${number}`);
      const kind = await causeFailover(this.site, fault, this.say, this.signal);
      if (kind !== undefined) this.#faults.push(kind);
      const found = await this.#recover();
      if (found.length > 0) return found;
    }
    return [];
  }

  async #removeOneNode(draw: number): Promise<readonly string[]> {
    // Do not switch a node off if Pacemaker uses the stock `pgsql` agent: the cluster might then need manual repair.
    if (this.options.agent === 'stock') return [];
    const { ms, violation } = await testWithoutOneNode(this.site, draw, this.say);
    this.#absences.push(ms);
    this.#faults.push(draw < 0.6 ? 'power primary' : 'power standby');
    return violation === undefined ? this.#recover() : [violation, ...(await this.#checkAnyway())];
  }

  async #recover(): Promise<readonly string[]> {
    const { site, options, say } = this;
    say('waiting until the cluster is healthy; the test causes no faults during this time');
    const { ms, violation } = await waitUntilHealthy(site, options.agent, say);
    this.#recoveries.push(ms);
    if (violation !== undefined) return [violation, ...(await this.#checkAnyway())];
    const found = [...(await violations(site, options.agent)), ...(await this.#administrator.violations())];
    const acknowledged = site.writers.acknowledged().length;
    if (found.length === 0)
      say(
        `the cluster is healthy, all ${acknowledged} acknowledged rows exist, and all members have the same rows`,
      );
    return found;
  }

  /** Looks for more violations in a cluster that has not recovered. Returns [] if the checks cannot run. */
  async #checkAnyway(): Promise<readonly string[]> {
    try {
      return await violations(this.site, this.options.agent);
    } catch (error) {
      this.say(`  the test could not check the rows of this cluster: ${messageOf(error)}`);
      return [];
    }
  }

  get #perMinute(): number {
    const elapsed = (machineClock() - this.#start) / minuteMs;
    return Math.round((this.#faults.length / elapsed) * 10) / 10;
  }

  figures(): Readonly<Record<string, unknown>> {
    const { seed, minutes, cluster, agent, fencing, plant } = this.options;
    const { writers } = this.site;
    const acknowledged = writers.acknowledged();
    const elapsed = (machineClock() - this.#start) / minuteMs;
    return {
      ...{
        torture: 'pgcm',
        seed,
        minutes,
        cluster,
        agent,
        fencing,
        ...(plant === undefined ? {} : { plant }),
      },
      ...{ elapsed_minutes: Math.round(elapsed * 10) / 10, faults: this.#faults.length },
      faults_per_minute: this.#perMinute,
      kinds: new Set(this.#faults).size,
      mistakes: this.#administrator.made.length,
      operations: this.#operations?.accepted ?? 0,
      kinds_of_mistakes: new Set(this.#administrator.made).size,
      ...{
        acknowledged: acknowledged.length,
        refused: writers.count('refused'),
        warned: writers.count('warned'),
      },
      carried_sessions: writers.count('carried'),
      primaries: primaryPeriods(acknowledged).length,
      longest_stall_ms: Math.round(longestStall(acknowledged)),
      recoveries_ms: this.#recoveries.map(Math.round),
      without_one_ms: this.#absences.map(Math.round),
    };
  }
}
