/** A journey is a series of tests, its steps, on one boot of installed hosts. */
import { after, it, type TestContext } from 'node:test';
import type { Hosts } from '../../playground/hosts/hosts.js';
import type { ReadmeHost } from '../../playground/hosts/installed.js';
import { sql, untilWell, Writers } from './installed-cluster.js';
import { bootReadmeCluster } from './readme-disks.js';

/** It must work on new hosts, and on those that the earlier steps have left. */
type Step = (hosts: Hosts, test: TestContext) => Promise<void>;

export class Journey {
  #hosts: Promise<Hosts> | undefined;
  #boots = 0;

  constructor(
    private readonly name: string,
    private readonly boot: (name: string) => Promise<Hosts> = bootReadmeCluster,
  ) {
    after(() => this.#end());
  }

  /** Adds a step after which all must be well. Write the title in the test file: the runner looks for it there. */
  step(title: string, work: Step): void {
    this.closingStep(title, async (hosts, test) => {
      await work(hosts, test);
      await untilWell(hosts, 'app1');
    });
  }

  /** Adds a step that changes for good which hosts the cluster has. Only other such steps may follow it. */
  closingStep(title: string, work: Step): void {
    it(title, async (test) => {
      // A boot that has failed is not repeated.
      const hosts = await (this.#hosts ??= this.#start(test));
      try {
        await work(hosts, test);
      } catch (error) {
        // Their state is unknown, so the next step gets new hosts.
        await this.#end().catch((cause: unknown) => test.diagnostic(String(cause)));
        throw error;
      }
    });
  }

  async #start(test: TestContext): Promise<Hosts> {
    const began = performance.now();
    // Each boot has its own name, so that it does not overwrite the saved logs of a failure.
    const name = `t-${this.name}-${++this.#boots}`;
    const hosts = await this.boot(name);
    test.diagnostic(`the boot of ${name} took ${Math.round((performance.now() - began) / 1_000)} s`);
    return hosts;
  }

  async #end(): Promise<void> {
    const hosts = await this.#hosts?.catch(() => undefined);
    this.#hosts = undefined;
    await hosts?.end();
  }
}

interface Writing {
  readonly on?: readonly ReadmeHost[];
  /** Whether the clients may see errors. */
  readonly errors?: 'none' | 'allowed';
}

/** Runs `work` while pooled clients write, and fails if they lose a row. After a failure, they end with their hosts. */
export async function whileWriting(
  hosts: Hosts,
  work: (writers: Writers) => Promise<void>,
  { on = ['app1'], errors = 'none' }: Writing = {},
): Promise<void> {
  await sql(hosts, 'app1', `drop table if exists ${on.map((name) => `written_on_${name}`).join()}`);
  const writers = await Writers.start(hosts, on);
  await work(writers);
  await writers.stopAndCheck(errors);
}
