/** Follows a runbook of docs/troubleshooting.md as its reader would. */
import assert from 'node:assert/strict';
import { eventually } from './eventually.js';
import { blocksIn, linesOf, sectionOf, spansIn } from './manual.js';

/** Replaces what may differ from the manual: host names, sizes, and all other words with a digit. */
function wordsOf(text: string): string {
  return text
    .replace(/\s+/g, ' ')
    .replace(/\b(pg|app)\d+\b/g, 'HOST')
    .replace(/\d[\d.]* [kMGT]?B\b/g, '0')
    .replace(/\b\d([\w.,]*\w)?( m?s\b)?/g, '0')
    .trim();
}

interface Step {
  /** The step applies if the status has one of these. Without any, it always does. */
  readonly signs: readonly string[];
  readonly text: string;
}

/** Runs a command, and returns what it has printed. Only `pgcm status` may fail. */
export type Shell = (command: string) => Promise<string>;

const patience = { limit: 120_000, every: 500 };

export class Runbook {
  readonly steps: readonly Step[];
  /** The parts of the example between its `[...]`. */
  readonly example: readonly string[];
  readonly finalCheck: string;

  constructor(readonly heading: string) {
    const text = sectionOf('docs/troubleshooting.md', heading);
    const [, top = '', steps = '', check = ''] =
      /^([^]*?)\n(1\. [^]*)\*\*Check:\*\*(.*)/.exec(text) ?? assert.fail(`"${heading}" is no runbook`);
    this.example = (blocksIn(top)[0] ?? assert.fail(`"${heading}" has no example`))
      .split('[...]')
      .map(wordsOf);
    this.steps = steps.split(/^(?=\d\. )/m).map((step) => {
      const [, lead = ''] = /^\d\. \*\*(.+?)\*\*/.exec(step) ?? assert.fail(step);
      return { signs: spansIn(lead), text: step };
    });
    this.finalCheck = check;
  }

  /** The first part of the example that this status lacks. */
  missingIn(status: string): string | undefined {
    let rest = wordsOf(status);
    return this.example.find((part) => {
      const at = rest.indexOf(part);
      rest = rest.slice(at + part.length);
      return at < 0;
    });
  }

  stepFor(status: string): Step | undefined {
    const said = status.replace(/\s+/g, ' ');
    return this.steps.find(({ signs }) => signs.length === 0 || signs.some((sign) => said.includes(sign)));
  }

  /** Waits until `pgcm status` prints the example. @returns its output */
  async untilExample(shell: Shell): Promise<string> {
    return this.#untilStatus(shell, (said) => {
      const missing = this.missingIn(said);
      return missing && `the status lacks this part of the example: ${missing}`;
    });
  }

  /**
   * Waits until the first step that matches the status is the one with this sign.
   * @param sign or `Otherwise`
   * @param values what the reader fills in, each as the first group of a pattern for the status
   * @returns the commands of that step
   */
  async commandsAt(
    shell: Shell,
    sign: string,
    values: Readonly<Record<string, RegExp | string>> = {},
  ): Promise<readonly string[]> {
    const step =
      this.steps.find(({ signs }) => (signs.length === 0 ? sign === 'Otherwise' : signs.includes(sign))) ??
      assert.fail(`"${this.heading}" has no step for ${sign}`);
    const status = await this.#untilStatus(shell, (said) => {
      const first = this.stepFor(said);
      return first === step ? undefined : `expected the step for ${sign}, but this is first: ${first?.text}`;
    });
    const fill = (word: string): string => {
      const value = values[word] ?? word;
      return typeof value === 'string' ? value : (value.exec(status)?.[1] ?? assert.fail(status));
    };
    return blocksIn(step.text)
      .flatMap(linesOf)
      .map((command) => command.replace(/\b[A-Z]+\b/g, fill));
  }

  /** Runs the commands of the final check. The status must have one of its quotations, and none of its findings. */
  async check(shell: Shell): Promise<string> {
    const spans = spansIn(this.finalCheck);
    const [commands, gone] = [spans.filter(isCommand), spans.filter((span) => !isCommand(span))];
    const wanted = this.finalCheck.match(/(?<= ")[^"]+/g) ?? [];
    for (const command of commands) await shell(command);
    return this.#untilStatus(shell, (said) => {
      const isWanted =
        wanted.length === 0 ? /^MEMBER /m.test(said) : wanted.some((one) => said.includes(one));
      return isWanted && !gone.some((name) => said.includes(name)) ? undefined : 'the final check fails';
    });
  }

  async #untilStatus(shell: Shell, faultOf: (status: string) => string | undefined): Promise<string> {
    let said = '';
    await eventually(async () => !faultOf((said = await shell('pgcm status'))), patience).catch(
      (error: unknown) => assert.fail(`"${this.heading}": ${faultOf(said) ?? String(error)}\n${said}`),
    );
    return said;
  }
}

const isCommand = (span: string): boolean => span.startsWith('pgcm ');
