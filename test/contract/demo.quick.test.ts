import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readlinkSync } from 'node:fs';
import { describe, it } from 'node:test';
import { packageFile } from '../../src/util/files/package-root.js';
import type { PageAnswer } from '../../src/web/view.js';
import { eventually } from '../support/eventually.js';
import { becomeServerUser } from './server-process.js';

export const needsMachineAlone = 'as a third cluster on two processors, the demo misses the default timeouts';

becomeServerUser();

/** A running `npm run demo`, and its output so far. */
class Demo {
  readonly #child;
  output = '';

  constructor(...args: readonly string[]) {
    this.#child = spawn(process.execPath, [packageFile('dist', 'demo', 'main.js'), ...args], {
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    for (const stream of [this.#child.stdout, this.#child.stderr]) {
      stream.setEncoding('utf8').on('data', (text: string) => (this.output += text));
    }
  }

  kill(signal: NodeJS.Signals): void {
    this.#child.kill(signal);
  }

  async status(): Promise<number | null> {
    await once(this.#child, 'close');
    return this.#child.exitCode;
  }
}

/** Lists the folders and processes that still exist from any run of the demo. */
function remains(): readonly string[] {
  const workingFolder = (pid: string): string => {
    try {
      return readlinkSync(`/proc/${pid}/cwd`);
    } catch {
      return '';
    }
  };
  return [
    ...readdirSync('/tmp').filter((name) => name.startsWith('pgcm-demo-')),
    ...readdirSync('/proc').filter((pid) => workingFolder(pid).startsWith('/tmp/pgcm-demo-')),
    ...execFileSync('ps', ['-eo', 'args'], { encoding: 'utf8' })
      .split('\n')
      .filter((line) => line.includes('/tmp/pgcm-demo-')),
  ];
}

describe('npm run demo', () => {
  it('moves and kills the primary without losing a row. With --keep, the suggested commands work, and `stop` removes everything', async () => {
    const demo = new Demo('--keep');
    assert.equal(await demo.status(), 0, demo.output);
    const figures = [...demo.output.matchAll(/errors: (\d+), lost rows: (\d+), longest wait .*: (\d+) ms/g)];
    const [planned = [], unplanned = []] = figures.map((match) => match.slice(1).map(Number));
    assert.deepEqual(planned.slice(0, 2), [0, 0], demo.output);
    assert.equal(unplanned[1], 0, demo.output);
    assert.match(demo.output, /session is now on pg0[23], .*statement_timeout: 42s/);
    const [, folder = ''] = /^ +(\/tmp\/pgcm-demo-\w+)\/stop$/m.exec(demo.output) ?? assert.fail(demo.output);
    const run = (command: string, ...args: readonly string[]): string =>
      execFileSync(`${folder}/${command}`, args, { encoding: 'utf8', stdio: 'pipe' });
    assert.equal((JSON.parse(run('pgcm', 'status', '--json')) as { well: boolean }).well, true);
    assert.equal(run('psql', '-Atc', 'SELECT count(*) > 0 FROM demo').trim(), 't');
    const [page] = /http:\/\/127\.[\d.]+:\d+\//.exec(demo.output) ?? assert.fail(demo.output);
    const state = async (): Promise<PageAnswer> =>
      (await (await fetch(`${page}page/state`)).json()) as PageAnswer;
    await eventually(async () => (await state()).view?.verdict.level === 'well', {
      limit: 60_000,
      every: 200,
    });
    run('stop');
    assert.deepEqual(remains(), []);
  });

  it('leaves nothing behind after Ctrl-C', async () => {
    const demo = new Demo();
    await eventually(() => remains().some((line) => line.includes('supervise')), { limit: 60_000 });
    demo.kill('SIGINT');
    assert.equal(await demo.status(), 130, demo.output);
    assert.deepEqual(remains(), []);
  });
});
