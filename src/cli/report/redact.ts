/** Removes secrets and the data of applications from the texts of a report. */

const HIDDEN = '[hidden]';

/** A shorter secret would match ordinary words, and the gaps would give it away. */
const SHORTEST_SECRET = 6;

/** Each pattern keeps its first group, and hides the rest of the match. A value's end is hard to tell, so the line goes. */
const PATTERNS: readonly RegExp[] = [
  /()-----BEGIN [A-Z ]*PRIVATE KEY-----[^]*?(?:-----END [A-Z ]*PRIVATE KEY-----|$)/g,
  /()SCRAM-SHA-256\$[^\s"']+/g,
  /()\bmd5[0-9a-f]{32}\b/g,
  /(:\/\/[^\s/:@]*:)[^\s/]*(?=@)/g,
  /((?:passw(?:or)?d|passphrase|secrets?|token|[_.-]key|credentials?)\\?["']?[ \t]*(?:[=:]|changed to )[ \t]*)\S.*/gi,
  /(\bpassword[ \t]+)(?:E|U&)?['$].*/gi,
  /(--(?:[a-z-]*password|[a-z-]*token)[ \t]+|\bBearer[ \t]+)\S.*/gi,
  // Shell commands often carry the credentials of a storage service.
  /(\b(?:archive|restore|archive_cleanup|recovery_end|ssl_passphrase)_command\\?"?(?:[ \t]*=[ \t]*|[ \t]+(?=')|(?<=") changed to ))\S.*/gi,
  /(\bcommand was: ).*/g,
  // The findings about long transactions and about locks on the catalog quote their statements.
  /(has had a transaction open for [^:\n]{0,80}: |\bQUERY: ).*/g,
];

const SECRET_FIELD = /(password|secret|token|query)$/i;

export type Redact = (text: string) => string;

/** @param secrets the passwords and tokens of this host, which are hidden wherever they appear */
export function redactor(secrets: readonly string[]): Redact {
  const known = secrets.filter(({ length }) => length >= SHORTEST_SECRET).sort((a, b) => b.length - a.length);
  return (text) =>
    PATTERNS.reduce(
      (rest, pattern) => rest.replace(pattern, `$1${HIDDEN}`),
      known.reduce((rest, secret) => rest.replaceAll(secret, HIDDEN), text),
    );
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

const SEVERITY = /^(.*?)(\p{Lu}{3,20}\d?) ?: {2}(.*)$/u;
const OF_SERVER = /^(LOG|WARNING|ERROR|FATAL|PANIC|HINT|DETAIL)$/;
const STATEMENT = /\b(statement|plan|(?:execute|parse|bind) [^:]*|process was running|parameters):.*/i;

/**
 * Keeps what PostgreSQL says about itself, and drops statements and the values in them. The severities in another
 * language than English are unknown, so such lines are dropped too.
 */
export function withoutStatements(log: string): string {
  let severity = '';
  // A dot in a pattern would stop at these line breaks.
  const lines = log
    .replace(/[\r\u2028\u2029]/g, ' ')
    .split('\n')
    .flatMap((line) => {
      // PostgreSQL begins each further line of a message with a tab.
      if (line.startsWith('\t')) return [];
      const [, prefix, label, message = ''] = SEVERITY.exec(line) ?? [];
      if (label === undefined) return [line];
      const isAddition = label === 'DETAIL' || label === 'HINT';
      if (!isAddition) severity = label;
      const isOfQuery = severity === 'ERROR' || severity === 'WARNING';
      if (!OF_SERVER.test(label) || !OF_SERVER.test(severity) || (isAddition && isOfQuery)) return [];
      const text = message.replace(STATEMENT, `$1: ${HIDDEN}`).replace(isOfQuery ? /["'].*/ : /'.*/, HIDDEN);
      return [`${prefix}${label}:  ${text}`];
    });
  return lines.join('\n');
}
