import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { printable } from '../../src/cli/printable.js';
import { terminalOf } from '../../src/cli/terminal/device.js';
import { fold, print, type Line } from '../../src/cli/terminal/lines.js';
import { frame, showLive, type LiveContent } from '../../src/cli/terminal/live.js';
import { FullScreen } from '../../src/cli/terminal/screen.js';
import { PgcmError } from '../../src/domain/errors.js';
import { runSteps } from '../../src/setup/steps.js';
import { untilAborted } from '../../src/util/time/deadline.js';
import { Interrupted } from '../../src/util/tasks/interrupt.js';
import { FakeTerminal } from '../fakes/terminal.js';
import { eventually } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const never = new AbortController().signal;
const linesOf = (...texts: readonly string[]): readonly Line[] => texts.map((text) => ({ text }));
const textsOf = (lines: readonly Line[]): readonly string[] => lines.map(({ text }) => text);

describe('colour', () => {
  function printed(isTTY: boolean, env: Record<string, string>, text = 'fine'): string {
    let written = '';
    const write = (more: string): void => void (written += more);
    const terminal = terminalOf({ isTTY, write } as unknown as NodeJS.WriteStream, () => assert.fail(), env);
    print([{ text, tone: 'good' }], printable({ write, isTerminal: isTTY, terminal }));
    return written;
  }

  it('is used on a terminal, also if NO_COLOR is empty', () => {
    for (const env of [{}, { NO_COLOR: '' }]) assert.equal(printed(true, env), '\x1b[1;32mfine\x1b[0m\n');
  });

  it('is not used in a pipe, with NO_COLOR, or on a dumb terminal', () => {
    assert.equal(printed(false, {}), 'fine\n');
    assert.equal(printed(true, { NO_COLOR: '1' }), 'fine\n');
    assert.equal(printed(true, { TERM: 'dumb' }), 'fine\n');
  });

  it('does not let escape sequences in the text through', () => {
    assert.equal(printed(true, {}, 'a\x1b[2J\u202e'), '\x1b[1;32ma\\u001b[2J\\u202e\x1b[0m\n');
  });
});

describe('a long line', () => {
  it('is folded at spaces, and a long word where the row ends', () => {
    assert.deepEqual(textsOf(fold({ text: '  one two three four' }, 13)), [
      '  one two',
      '    three',
      '    four',
    ]);
    assert.deepEqual(textsOf(fold({ text: 'x'.repeat(20) }, 10)), [
      'x'.repeat(10),
      `  ${'x'.repeat(8)}`,
      '  xx',
    ]);
  });

  it('loses no character at any width', () => {
    const text = '    Next: run on that host: systemctl status pgcm-supervise';
    for (let width = 1; width < 70; width += 1) {
      const rows = textsOf(fold({ text }, width));
      assert.equal(rows.join('').replaceAll(' ', ''), text.replaceAll(' ', ''));
      assert.ok(rows.every(({ length }) => length <= width));
    }
  });
});

describe('a frame of the live view', () => {
  const view: LiveContent = {
    exitStatus: 0,
    lines: linesOf('a', 'b', 'c'),
    rest: linesOf('events', '1', '2', '3'),
  };
  const fresh = { clock: '03:00:00', outdated: undefined };
  const rows = (count: number): readonly string[] =>
    textsOf(frame(view, fresh, { columns: 80, rows: count }));
  const footer = 'As of 03:00:00 UTC. Press q to quit.';

  it('has as many events as fit', () => {
    assert.deepEqual(rows(8), ['a', 'b', 'c', '', 'events', '1', '2', footer]);
    assert.deepEqual(rows(6), ['a', 'b', 'c', '', '', footer]);
  });

  it('keeps the verdict if the terminal is too small, and says what is missing', () => {
    assert.deepEqual(rows(3), ['a', '2 more lines do not fit', footer]);
    assert.deepEqual(rows(1), ['a']);
  });
});

describe('the full screen', () => {
  it('rewrites only the rows that have changed', () => {
    const terminal = new FakeTerminal({ columns: 10, rows: 3 });
    const screen = new FullScreen(terminal);
    screen.draw(linesOf('same', 'longer', 'is wider than the screen'));
    terminal.written = '';
    screen.draw(linesOf('same', 'new', 'is wider than the screen'));
    assert.equal(terminal.written, '\x1b[2;1Hnew\x1b[K');
    assert.deepEqual(terminal.display.rows, ['same', 'new', 'is wide...']);
  });
});

describe('the live view', () => {
  const well: LiveContent = { exitStatus: 0, lines: linesOf('All is well.') };

  /** Each look takes the next answer. After the last one, a look hangs. */
  function watch(
    answers: (LiveContent | Error)[],
    signal = never,
  ): { terminal: FakeTerminal; ended: Promise<number> } {
    const terminal = new FakeTerminal();
    const look = async (on: AbortSignal): Promise<LiveContent> => {
      if (answers.length === 0) await untilAborted(on);
      const answer = answers.shift() ?? new PgcmError('aborted', 'stop');
      if (answer instanceof Error) throw answer;
      return answer;
    };
    return { terminal, ended: showLive({ terminal, look, interval: 1 }, signal) };
  }
  const shows = ({ display }: FakeTerminal, pattern: RegExp): Promise<void> =>
    eventually(() => pattern.test(display.text), { what: `the screen shows ${String(pattern)}` });
  function assertRestored({ display, listener }: FakeTerminal): void {
    assert.deepEqual(Object.fromEntries(display.modes), { 1049: false, 25: true, 7: true });
    assert.equal(listener, undefined);
  }

  it('says that it is outdated while a look hangs, and q ends it all the same', async () => {
    const { terminal, ended } = watch([well]);
    await shows(terminal, /^Outdated: this is \d+s old.*\nAll is well/);
    terminal.listener?.onKeys('q');
    assert.equal(await ended, 0);
    assertRestored(terminal);
  });

  it('replaces the old view with the error if a look fails, and Ctrl-C gives the exit status 130', async () => {
    const { terminal, ended } = watch([well, new PgcmError('unavailable', 'etcd is\n\x1b[2Jgone')]);
    await shows(terminal, /^Not known: etcd is \[2Jgone$/m);
    assert.doesNotMatch(terminal.display.text, /All is well/);
    terminal.listener?.onKeys('\x03');
    assert.equal(await ended, 130);
  });

  it('restores the terminal after a signal, and after a bug', async () => {
    const stop = new AbortController();
    const interrupted = watch([], stop.signal);
    stop.abort(new Interrupted('SIGTERM'));
    await assert.rejects(interrupted.ended, /SIGTERM/);
    assertRestored(interrupted.terminal);
    const broken = watch([new TypeError('a bug')]);
    await assert.rejects(broken.ended, /a bug/);
    assertRestored(broken.terminal);
  });
});

describe('the steps of an installation on a terminal', () => {
  it('overwrite their progress, which is escaped', async () => {
    const terminal = new FakeTerminal();
    const output = printable({ write: (text) => terminal.control(text), isTerminal: true, terminal });
    const run = (report: (progress: string) => void): Promise<void> => {
      report('10 \x1b%');
      assert.equal(terminal.display.rows[0], '  1/1  copy: 10 \\u001b%');
      return Promise.resolve();
    };
    await runSteps([{ what: 'copy', run }], output);
    assert.match(terminal.display.text, /^ {2}1\/1 {2}copy: done \([\d.]+ s\)\n+$/);
  });
});
