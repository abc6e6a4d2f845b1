import assert from 'node:assert/strict';
import type { Size, Terminal } from '../../src/cli/terminal/device.js';

/** What a terminal shows. It fails on a control character that it does not know. */
export class Display {
  size: Size;
  /** The private modes that are on or off, such as 1049 for the alternate screen. */
  readonly modes = new Map<string, boolean>();
  #rows: string[] = [];
  #row = 0;
  #column = 0;
  #unfinished = '';

  constructor(size: Size) {
    this.size = size;
  }

  get rows(): readonly string[] {
    return Array.from({ length: this.size.rows }, (_, row) => this.#rows[row] ?? '');
  }

  get text(): string {
    return this.rows.join('\n');
  }

  /** Forgets the content, as some terminals do. */
  resize(size: Size): void {
    this.size = size;
    this.#rows = [];
  }

  feed(chunk: string): void {
    const [plain = '', ...sequences] = (this.#unfinished + chunk).split('\x1b');
    this.#unfinished = '';
    this.#write(plain);
    for (const [at, sequence] of sequences.entries()) {
      const [, parameters = '', command, text = ''] = /^\[([?\d;]*)([A-Za-z])([^]*)$/.exec(sequence) ?? [];
      if (command === undefined && at === sequences.length - 1) this.#unfinished = `\x1b${sequence}`;
      else this.#obey(parameters, command ?? sequence);
      this.#write(text);
    }
  }

  #obey(parameters: string, command: string): void {
    if (command === 'H') {
      const [row = 1, column = 1] = parameters.split(';').map(Number);
      [this.#row, this.#column] = [row - 1, column - 1];
    } else if (command === 'K' && parameters === '') {
      this.#rows[this.#row] = (this.#rows[this.#row] ?? '').slice(0, this.#column);
    } else if (command === 'h' || command === 'l') {
      this.modes.set(parameters.slice(1), command === 'h');
    } else assert.equal(command, 'm', `unexpected escape sequence: ${parameters}${command}`);
  }

  #write(text: string): void {
    for (const character of text) {
      if (character === '\r') this.#column = 0;
      else if (character === '\n') [this.#row, this.#column] = [this.#row + 1, 0];
      else {
        assert.doesNotMatch(character, /\p{Cc}/u);
        const row = (this.#rows[this.#row] ?? '').padEnd(this.#column);
        this.#rows[this.#row] = row.slice(0, this.#column) + character + row.slice((this.#column += 1));
      }
    }
  }
}

export class FakeTerminal implements Terminal {
  readonly display: Display;
  readonly hasColour = true;
  /** Everything that was written. */
  written = '';
  listener: { onResize(): void; onKeys(keys: string): void } | undefined;

  constructor(size: Size = { columns: 80, rows: 24 }) {
    this.display = new Display(size);
  }

  size(): Size {
    return this.display.size;
  }

  control(text: string): void {
    this.written += text;
    this.display.feed(text);
  }

  listen(onResize: () => void, onKeys: (keys: string) => void): () => void {
    this.listener = { onResize, onKeys };
    return () => (this.listener = undefined);
  }
}
