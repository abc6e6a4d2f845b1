import { causesOf, hostsOf } from '../domain/checks/causes.js';
import type { OpenProblem } from '../domain/checks/notifications.js';
import type { JudgedFinding } from '../domain/checks/verdict.js';
import type { Milliseconds } from '../domain/time.js';

/** A switchover or a restart is over by then. */
const LASTING: Milliseconds = 40_000;

/** How long a problem must stay away to have ended. That grows with each relapse, so flapping causes no flood. */
const QUIET: readonly Milliseconds[] = [25_000, 300_000];
const LONGEST_QUIET: Milliseconds = 3_600_000;
const FORGOTTEN: Milliseconds = 6 * 3_600_000;

/** A thousand proxies can have the same problem. */
const MOST_OF_A_KIND = 10;

export const FAILOVER: OpenProblem = { kind: 'failover', subject: '' };

/** A failover has ended when none of these is left. */
const AFTERMATH: ReadonlySet<string> = new Set(['no-primary', 'no-sync-standby', 'member-down', 'no-answer']);

/** Texts contain times, so they are no part of this. etcd shortens a long subject. */
export const keyOf = ({ kind, subject }: OpenProblem): string => `${kind} ${subject.slice(0, 200)}`;

interface Episode {
  readonly from: Milliseconds;
  readonly to: Milliseconds;
  readonly relapses: number;
  readonly hosts?: readonly string[];
}

/** Follows the verdicts, and says which problems last, and which have ended. Only a verdict advances its time. */
export class Episodes {
  readonly #all = new Map<string, Episode>();
  #findings: readonly JudgedFinding[] = [];
  #now: Milliseconds = 0;
  /** Since when the checks have had etcd. Without it, most problems only seem to be gone. */
  #sightedSince: Milliseconds | undefined;
  #aftermathAt: Milliseconds = -Infinity;

  see(findings: readonly JudgedFinding[], now: Milliseconds): void {
    this.#findings = findings.filter(({ level, severity }) => level !== 'note' || severity !== 'none');
    const isBlind = findings.some(({ kind }) => kind === 'etcd-silent');
    this.#sightedSince = isBlind ? undefined : (this.#sightedSince ?? now);
    if (this.#findings.some(({ kind }) => AFTERMATH.has(kind))) this.seeFailover(now);
    for (const [key, { to }] of this.#all) if (now - to > FORGOTTEN) this.#all.delete(key);
    for (const [key, hosts] of new Map(this.#alerts().map((one) => [keyOf(one), hostsOf(one)]))) {
      const last = this.#all.get(key) ?? { from: now, to: now, relapses: 0 };
      const relapses = last.relapses + Number(hasLasted(last));
      this.#all.set(
        key,
        this.#isOver(last) ? { from: now, to: now, relapses, hosts } : { ...last, to: now, hosts },
      );
    }
    this.#now = now;
  }

  seeFailover(now: Milliseconds): void {
    this.#aftermathAt = now;
  }

  /** The lasting problems that are not open yet, with all that has the same cause. */
  begun(open: readonly OpenProblem[]): readonly JudgedFinding[] {
    const told = new Set(open.map(keyOf));
    const kinds = open.map(({ kind }) => kind);
    return causesOf(this.#alerts().filter((one) => !told.has(keyOf(one))))
      .map((cause) => [cause, ...cause.consequences].flatMap(({ all }) => all))
      .filter((group) => group.some((one) => hasLasted(this.#all.get(keyOf(one)))))
      .flat()
      .filter(({ kind }) => kinds.filter((one) => one === kind).length < MOST_OF_A_KIND && kinds.push(kind));
  }

  ended(open: readonly OpenProblem[]): readonly OpenProblem[] {
    const isPast = (to: Milliseconds): boolean => this.#isOver({ from: to, to, relapses: 0 });
    if (!isPast(this.#sightedSince ?? this.#now)) return [];
    // The parts of a host return one after the other. One message tells of them all.
    const isEnding = (one: OpenProblem): boolean => {
      const to = one.kind === FAILOVER.kind ? this.#aftermathAt : this.#all.get(keyOf(one))?.to;
      return to !== undefined && to < this.#now && !isPast(to);
    };
    if (open.some(isEnding)) return [];
    const present = new Set(this.#findings.map(keyOf));
    const silent = this.#findings.filter(({ level }) => level === 'unknown').flatMap(hostsOf);
    return open.filter((one) => {
      if (one.kind === FAILOVER.kind) return isPast(this.#aftermathAt);
      const episode = this.#all.get(keyOf(one));
      // A silent host hides its problems. After a restart, this host does not know which hosts a problem had.
      const hosts = episode?.hosts ?? (one.subject === '' ? [] : silent);
      if (present.has(keyOf(one)) || hosts.some((host) => silent.includes(host))) return false;
      return episode === undefined || this.#isOver(episode);
    });
  }

  #alerts(): readonly JudgedFinding[] {
    return this.#findings.filter(({ kind, severity }) => severity !== 'none' && kind !== 'notify-failing');
  }

  #isOver(episode: Episode): boolean {
    return this.#now - episode.to >= (QUIET[hasLasted(episode) ? episode.relapses : 0] ?? LONGEST_QUIET);
  }
}

const hasLasted = (episode: Episode | undefined): boolean =>
  episode !== undefined && episode.to - episode.from >= LASTING;
