import { execFileSync, spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Size } from '../../src/cli/terminal/device.js';
import { shellWord } from '../../src/setup/system.js';
import { programFile } from '../../src/util/files/package-root.js';
import { Display } from '../fakes/terminal.js';
import { eventually } from '../support/eventually.js';
import { serverFolder } from './server-process.js';

/** Runs pgcm in a real pseudo-terminal, which `script` of util-linux provides. */
export class PseudoTerminal {
  readonly display: Display;
  /** Everything that pgcm has written, with the escape sequences. */
  output = '';
  /** The exit status. */
  readonly ended: Promise<number | null>;
  readonly #folder = serverFolder('pty');
  readonly #child;

  constructor(args: readonly string[], size: Size, env: Readonly<Record<string, string>> = {}) {
    this.display = new Display(size);
    const pgcm = [process.execPath, programFile(), ...args].map(shellWord).join(' ');
    const command = `tty > name; stty cols ${size.columns} rows ${size.rows}; exec ${pgcm}`;
    this.#child = spawn('script', ['--quiet', '--return', '--command', command, '/dev/null'], {
      cwd: this.#folder.path,
      env: { PATH: '/usr/bin:/bin', SHELL: '/bin/sh', TERM: 'xterm', ...env },
      stdio: ['pipe', 'pipe', 'inherit'],
    });
    this.#child.stdout.setEncoding('utf8').on('data', (text: string) => {
      this.output += text;
      this.display.feed(text);
    });
    // pgcm may have ended before a key is pressed.
    this.#child.stdin.on('error', () => undefined);
    this.ended = new Promise((resolve) => this.#child.once('close', resolve));
  }

  press(keys: string): void {
    this.#child.stdin.write(keys);
  }

  /** The kernel tells pgcm with SIGWINCH. */
  resize(size: Size): void {
    const device = readFileSync(join(this.#folder.path, 'name'), 'utf8').trim();
    this.display.resize(size);
    execFileSync('stty', ['--file', device, 'cols', String(size.columns), 'rows', String(size.rows)]);
  }

  async shows(pattern: RegExp): Promise<void> {
    const what = `the terminal shows ${String(pattern)}`;
    await eventually(() => pattern.test(this.display.text), { limit: 90_000, what }).catch(
      (error: unknown) => {
        throw new Error(`${String(error)}. It shows:\n${this.display.text}`);
      },
    );
  }

  async close(): Promise<void> {
    this.press('\x03');
    await this.ended;
    this.#folder.remove();
  }
}
