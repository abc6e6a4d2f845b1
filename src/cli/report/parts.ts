import { describeError } from '../../domain/errors.js';
import { oneLine } from '../../domain/one-line.js';
import { escapeControls } from '../printable.js';
import { redactJson, redactLog, type Redact } from './redact.js';

/** One file of a report. */
export interface Part {
  /** The path in the archive. Its ending decides how secrets are removed. */
  readonly name: string;
  /** Returns undefined if this host has no such thing. */
  read(): Promise<string | undefined>;
}

export interface Collected {
  readonly files: ReadonlyMap<string, string>;
  /** One line for each part that could not be read. */
  readonly missing: readonly string[];
}

/** A report is needed when things are broken, so a part that fails stops no other. */
export async function collect(
  parts: readonly Part[],
  redact: Redact,
  signal: AbortSignal,
): Promise<Collected> {
  const clean = (name: string, text: string): string => {
    if (name.endsWith('.json')) return `${redactJson(text, redact, 2)}\n`;
    return name.endsWith('.log') ? redactLog(text, redact) : redact(text);
  };
  const results = await Promise.all(
    parts.map(async (part) => {
      const { name } = part;
      try {
        const text = await part.read();
        return { name, text: text && escapeControls(clean(name, text)) };
      } catch (error) {
        if (signal.aborted) throw error;
        return { name, why: redact(oneLine(describeError(error))) };
      }
    }),
  );
  return {
    files: new Map(results.flatMap(({ name, text }) => (text ? [[name, text] as const] : []))),
    missing: results.flatMap(({ name, why }) => (why === undefined ? [] : [`${name}: ${why}`])),
  };
}
