import { machineClock } from '../../bench/common/clock.js';
import type { RunResult } from '../../playground/exec.js';
import { Random } from './random.js';
import type { Site } from './site.js';
import { seconds } from './timeline.js';

/** The first fault of a storm needs the first seconds for itself. */
const [earliestMs, latestMs] = [3_000, 6_000];
const endMs = 180_000;
const pollMs = 1_000;
const configFile = ['--config-file', '/etc/pgcm/config.toml'];

type Command = (standby: string, draw: number) => readonly string[];

const commands: readonly Command[] = [
  () => ['restart'],
  (standby) => ['rebuild', standby],
  () => ['failover', '--at', '+8s'],
  (_, draw) => ['config', 'set', `max_files_per_process=${500 + Math.floor(draw * 400)}`, '--restart'],
];

/** Lets an operation of a native cluster run into each storm. It may end in any way, but it must end. */
export class Operations {
  /** The number of operations that a command has confirmed. A fault can kill a command before it does so. */
  accepted = 0;
  readonly #random: Random;
  #deck: Command[] = [];

  constructor(
    private readonly site: Site,
    seed: number,
    private readonly say: (what: string) => void,
  ) {
    this.#random = new Random(seed + 1);
  }

  /**
   * Call this shortly before the first storm. Faults can defeat every request of a short run, so the healthy cluster
   * gets one operation that begins in that storm.
   */
  async schedule(): Promise<void> {
    const [node = ''] = await this.site.nodes();
    const words = ['restart', '--at', '+10s'];
    const result = await this.site.cluster.playground.exec(node, ['pgcm', ...words, ...configFile], {
      timeoutMs: endMs,
    });
    this.#note(node, words, result);
  }

  /** Call this right before a storm. The command is killed soon, and the cluster goes on without it. */
  async request(): Promise<void> {
    if (this.#deck.length === 0) this.#deck = this.#random.shuffled(commands);
    const [command, draw] = [this.#deck.pop(), this.#random.next()];
    await this.site.wait(this.#random.between(earliestMs, latestMs));
    const node = (await this.site.standby(draw)) ?? '';
    const words = command?.(node, draw) ?? [];
    this.#note(node, words, await this.#pgcm(node, ...words));
  }

  #note(node: string, words: readonly string[], { status, stdout, stderr }: RunResult): void {
    if (status === 0 || stderr.includes('The operation goes on')) this.accepted += 1;
    this.say(
      `administrator on ${node}: pgcm ${words.join(' ')}: ${(stdout + stderr).trim().replaceAll('\n', ' ')}`,
    );
  }

  /** Call this when the faults are over. @returns the violations found */
  async untilEnded(): Promise<readonly string[]> {
    const end = machineClock() + endMs;
    for (let said = ''; ;) {
      const [node = ''] = await this.site.nodes();
      const { stdout, stderr } = await this.#pgcm(node, 'operations');
      if (stdout.startsWith('No operation')) return [];
      const state = (stdout || stderr).trim().split('\n').at(-1)?.replace(/\s+/g, ' ') ?? '';
      if (state !== said) this.say(`  waiting for an operation: ${(said = state)}`);
      if (machineClock() > end)
        return [`an operation did not end within ${seconds(endMs)}: ${stdout || stderr}`];
      await this.site.wait(pollMs);
    }
  }

  #pgcm(node: string, ...words: string[]): ReturnType<Site['attempt']> {
    return this.site.attempt(node, 'timeout', '6', 'pgcm', ...words, ...configFile);
  }
}
