import { HIDDEN, withoutSecrets } from '../../adapters/postgres/output/redaction.js';

/** Removes secrets and the data of applications from the texts of a report. */

/** A shorter secret would match ordinary words, and the gaps would give it away. */
const SHORTEST_SECRET = 6;

const SECRET_FIELD = /(password|secret|token|query)$/i;

export type Redact = (text: string) => string;

/** @param secrets the passwords and tokens of this host, which are hidden wherever they appear */
export function redactor(secrets: readonly string[]): Redact {
  const known = secrets.filter(({ length }) => length >= SHORTEST_SECRET).sort((a, b) => b.length - a.length);
  return (text) => withoutSecrets(known.reduce((rest, secret) => rest.replaceAll(secret, HIDDEN), text));
}

/** Redacts each string by itself, so that the result is still JSON. */
export function redactJson(json: string, redact: Redact, indent?: number): string {
  const value: unknown = JSON.parse(json, (name, part: unknown) => {
    if (typeof part !== 'string') return part;
    return SECRET_FIELD.test(name) ? HIDDEN : redact(part);
  });
  return JSON.stringify(value, undefined, indent);
}

/** For a journal, in which pgcm's messages are JSON. */
export function redactLog(log: string, redact: Redact): string {
  const redactLine = (line: string): string => {
    const start = line.indexOf('{"');
    if (start < 0) return redact(line);
    try {
      return redact(line.slice(0, start)) + redactJson(line.slice(start), redact);
    } catch {
      return redact(line);
    }
  };
  return log.split('\n').map(redactLine).join('\n');
}

/** Comments are dropped too, because people keep old passwords there. */
export function withoutComments(config: string): string {
  return config
    .split('\n')
    .filter((line) => !/^\s*([#;]|$)/.test(line))
    .map((line) => `${line.replace(/\s+#[^'"]*$/, '')}\n`)
    .join('');
}
