import type { Terminal } from './device.js';
import { cut, paint, type Line } from './lines.js';

/** Switches to the alternate screen, and turns off the cursor and wrapping. Wide characters then shift no row. */
const ENTER = '\x1b[?1049h\x1b[?25l\x1b[?7l';
const LEAVE = '\x1b[?7h\x1b[?25h\x1b[?1049l';

/** Fills a terminal with lines. It never clears the screen, and rewrites only changed rows, so nothing flickers. */
export class FullScreen {
  readonly #terminal: Terminal;
  #shown: readonly string[] = [];

  constructor(terminal: Terminal) {
    this.#terminal = terminal;
    terminal.control(ENTER);
  }

  draw(lines: readonly Line[]): void {
    const { columns, rows } = this.#terminal.size();
    const wanted = Array.from({ length: rows }, (_, row) => {
      const line = cut(lines[row] ?? { text: '' }, columns);
      // In a full row, the cursor stays on the last character, which would be erased too.
      return paint(line, this.#terminal.hasColour) + (line.text.length < columns ? '\x1b[K' : '');
    });
    const changes = wanted.map((text, row) => (text === this.#shown[row] ? '' : `\x1b[${row + 1};1H${text}`));
    this.#shown = wanted;
    if (changes.some(Boolean)) this.#terminal.control(changes.join(''));
  }

  /** Call this after a resize, because terminals differ in what they keep. */
  forget(): void {
    this.#shown = [];
  }

  /** Shows again what the terminal showed before. */
  leave(): void {
    this.#terminal.control(LEAVE);
  }
}
