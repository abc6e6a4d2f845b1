import type { CommandOutput } from '../context.js';
import { escapeControls } from '../printable.js';

/** The parameters of the escape sequence for each tone. The words of a line must say as much as its colour. */
const tones = { good: '1;32', bad: '1;31', doubtful: '33', strong: '1', advice: '36', faint: '2' } as const;

export type Tone = keyof typeof tones;

export interface Line {
  readonly text: string;
  readonly tone?: Tone | undefined;
}

export const BLANK: Line = { text: '' };

/** Puts an empty line between the paragraphs that are not empty. */
export function paragraphs(...parts: readonly (readonly Line[])[]): readonly Line[] {
  return parts
    .filter((lines) => lines.length > 0)
    .flatMap((lines, at) => (at === 0 ? lines : [BLANK, ...lines]));
}

export function plainText(lines: readonly Line[]): string {
  return lines.map(({ text }) => `${text}\n`).join('');
}

/** The result is safe for `Terminal.control`. */
export function paint({ text, tone }: Line, hasColour: boolean): string {
  const safe = escapeControls(text);
  return hasColour && tone !== undefined ? `\x1b[${tones[tone]}m${safe}\x1b[0m` : safe;
}

/** Long lines stay whole, so that a command in them can be copied, and grep finds them. */
export function print(lines: readonly Line[], output: CommandOutput): void {
  const { terminal } = output;
  if (terminal?.hasColour === true) terminal.control(lines.map((line) => `${paint(line, true)}\n`).join(''));
  else output.write(plainText(lines));
}

/** Breaks a line at spaces, and indents the rest. */
export function fold({ text, tone }: Line, width: number): readonly Line[] {
  const depth = text.length - text.trimStart().length + 2;
  const indent = 2 * depth < width ? ' '.repeat(depth) : '';
  const lines: Line[] = [];
  let rest = escapeControls(text);
  while (rest.length > width) {
    const space = rest.lastIndexOf(' ', width);
    const end = space > depth ? space : width;
    lines.push({ text: rest.slice(0, end).trimEnd(), tone });
    rest = indent + rest.slice(end).trimStart();
  }
  return [...lines, { text: rest, tone }];
}

export function cut({ text, tone }: Line, width: number): Line {
  const safe = escapeControls(text);
  return {
    text: safe.length > width ? `${safe.slice(0, Math.max(0, width - 3))}...`.slice(0, width) : safe,
    tone,
  };
}
