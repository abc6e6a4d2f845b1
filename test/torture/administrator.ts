import { machineClock } from '../../bench/common/clock.js';
import { asPostgres } from '../../playground/cluster.js';
import { messageOf } from '../../playground/errors.js';
import { archiveSettings, backupHost, disturbArchive } from './archive.js';
import { longTransaction, pauseReplay } from './bad-sessions.js';
import {
  changeLimit,
  leaveRecoveryTarget,
  limits,
  resetOnStandby,
  restorePoint,
  standbyFeedback,
  typo,
} from './bad-settings.js';
import { heldBackVacuum, lostOwnSettings, ownSettingSql } from './mistake-checks.js';
import { mistakesEndMs, needsArchive, type MistakeKind, type PlannedMistake } from './mistake-schedule.js';
import { editCommand, reloadSql, trySql, type Mistake } from './mistake-tools.js';
import { cutPower } from './power.js';
import { restoreViolations, takeBaseBackup } from './restore.js';
import type { Site } from './site.js';
import { seconds } from './timeline.js';

const retryMs = 1_000;
/** How long the administrator tries to reach a member, to end a mistake. */
const correctionMs = 60_000;
/** Long enough for the transaction to be open when the power fails. */
const untilPowerCutMs = 30_000;

/** Makes the planned mistakes, and checks what they must not cause. */
export class Administrator {
  /** The mistakes that have happened. */
  readonly made: MistakeKind[] = [];

  constructor(
    private readonly site: Site,
    private readonly kinds: readonly MistakeKind[],
    private readonly say: (what: string) => void,
    private readonly signal: AbortSignal,
  ) {}

  /** Makes the settings that need a restart, and reboots the nodes. Call this first. */
  async prepare(): Promise<void> {
    const { kinds } = this;
    const { cluster } = this.site;
    const lines = [
      ...(kinds.some((kind) => kind.endsWith('limit'))
        ? limits.map(({ name, usual }) => `${name} = ${usual}`)
        : []),
      ...(needsArchive(kinds) ? archiveSettings : []),
    ];
    if (lines.length === 0) return;
    await Promise.all(cluster.nodes.map((node) => cluster.output(node, ...editCommand('start', lines))));
    await Promise.all(cluster.nodes.map((node) => cluster.playground.kill(node)));
    await Promise.all(cluster.nodes.map((node) => cluster.playground.start(node)));
    this.say('all nodes were switched off and on, so that they use the settings for the mistakes');
  }

  /** Call this once, on a healthy cluster. */
  async begin(): Promise<void> {
    const { cluster } = this.site;
    if (this.kinds.includes('own setting')) {
      for (const node of cluster.nodes)
        await cluster.output(node, ...asPostgres('psql', '-Xqc', ownSettingSql(node), '-c', reloadSql));
      this.#note('own setting', cluster.nodes.map((node) => `${ownSettingSql(node)} on ${node}`).join('; '));
    }
    if (needsArchive(this.kinds)) {
      await takeBaseBackup(this.site);
      this.#note('archive', `all nodes use one WAL archive, and ${backupHost} has a base backup`);
    }
  }

  /**
   * Makes the mistakes that come before a storm, and then returns. The other mistakes follow in the background.
   * @returns `ended`, which resolves when the mistakes that have an end are over
   */
  async accompany(planned: readonly PlannedMistake[]): Promise<{ readonly ended: Promise<unknown> }> {
    const tasks: Promise<void>[] = [];
    const inBackground = (task: Promise<void>): void => {
      tasks.push(task.catch((error: unknown) => this.#complain(error)));
    };
    for (const plan of planned.filter(({ at }) => at === 'before'))
      inBackground(this.#end(plan, await this.#make(plan, 0), plan.lasts));
    for (const plan of planned) if (typeof plan.at === 'number') inBackground(this.#inStorm(plan, plan.at));
    await this.#createRestorePoint();
    return { ended: Promise.all(tasks) };
  }

  /** Makes the mistake that needs a recovered cluster, if one is planned. Returns whether the hosts lost their power. */
  async afterStorm(planned: readonly PlannedMistake[]): Promise<boolean> {
    const plan = planned.find(({ at }) => at === 'after');
    if (plan === undefined || (await this.#make(plan, 0)) === undefined) return false;
    const hosts = [...(await this.site.nodes()), 'app01'];
    const powerCut = await cutPower(this.site, hosts, plan);
    this.say(`  ${powerCut?.description ?? ''}`);
    this.say(`  ${(await powerCut?.end?.()) ?? ''}`);
    return true;
  }

  /** The checks for a healthy cluster. */
  async violations(): Promise<readonly string[]> {
    // A standby that has restarted since the last restore point would stop at this one.
    await this.#createRestorePoint();
    return [
      ...(this.made.includes('own setting') ? await lostOwnSettings(this.site) : []),
      ...(this.made.includes('standby feedback') ? await heldBackVacuum(this.site) : []),
    ];
  }

  /** The last check of a run. */
  async restoreViolations(): Promise<readonly string[]> {
    return this.made.includes('archive') ? restoreViolations(this.site, this.say) : [];
  }

  async #inStorm(plan: PlannedMistake, at: number): Promise<void> {
    await this.site.wait(at);
    const start = machineClock();
    const mistake = await this.#make(plan, (mistakesEndMs - at) / 2);
    await this.#end(plan, mistake, plan.lasts - (machineClock() - start));
  }

  /** Tries for `patienceMs`, because in a storm a suitable member is often missing. */
  async #make(plan: PlannedMistake, patienceMs: number): Promise<Mistake | undefined> {
    const end = machineClock() + patienceMs;
    for (;;) {
      const mistake = await this.#try(plan);
      if (mistake !== undefined) {
        this.#note(plan.kind, mistake.description);
        return mistake;
      }
      if (machineClock() >= end) break;
      await this.site.wait(retryMs);
    }
    this.say(`administrator, ${plan.kind}: skipped, because no suitable member answers`);
    return undefined;
  }

  #try(plan: PlannedMistake): Promise<Mistake | undefined> {
    const { site } = this;
    switch (plan.kind) {
      case 'typo':
        return typo(site, plan);
      case 'raised limit':
      case 'lowered limit':
        return changeLimit(site, plan);
      case 'recovery target':
        return leaveRecoveryTarget(site, plan);
      case 'reset all':
      case 'reset setting':
        return resetOnStandby(site, plan, (node) =>
          this.made.includes('own setting') ? [ownSettingSql(node)] : [],
        );
      case 'paused replay':
        return pauseReplay(site, plan);
      case 'standby feedback':
        return standbyFeedback(site);
      case 'savepoints':
        return longTransaction(site, plan.lasts);
      case 'savepoints and cold start':
        return longTransaction(site, untilPowerCutMs);
      case 'slow archive':
      case 'failing archive':
        return disturbArchive(site, plan);
    }
  }

  async #end({ kind }: PlannedMistake, mistake: Mistake | undefined, afterMs: number): Promise<void> {
    if (mistake?.end === undefined) return;
    await this.site.wait(Math.max(0, afterMs));
    const end = machineClock() + correctionMs;
    let how = await mistake.end();
    while (how === undefined && machineClock() < end) {
      await this.site.wait(retryMs);
      how = await mistake.end();
    }
    this.say(
      `  ${how ?? `'${kind}' could not be ended: its member did not answer for ${seconds(correctionMs)}`}`,
    );
  }

  async #createRestorePoint(): Promise<void> {
    const primary = await this.site.primary();
    if (primary === undefined || !this.made.includes('recovery target')) return;
    const position = await trySql(this.site, primary, `select pg_create_restore_point('${restorePoint}')`);
    if (position !== undefined) this.say(`  the restore point ${restorePoint} was created at ${position}`);
  }

  #note(kind: MistakeKind, description: string): void {
    this.made.push(kind);
    this.say(`administrator, ${kind}: ${description}`);
  }

  #complain(error: unknown): void {
    if (!this.signal.aborted)
      this.site.logProblem(`a mistake could not be made or ended: ${messageOf(error)}`);
  }
}
