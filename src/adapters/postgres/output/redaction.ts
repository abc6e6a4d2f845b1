import { piecesOf } from './log-pieces.js';

/** Finds secrets and the data of applications in logs and configuration files, whichever release has written them. */

export const HIDDEN = '[hidden]';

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

export const withoutSecrets = (text: string): string =>
  PATTERNS.reduce((rest, pattern) => rest.replace(pattern, `$1${HIDDEN}`), text);

const SEVERITY = /^(.*?)(\p{Lu}{3,20}\d?) ?: {2}(.*)$/u;
/** A line with an unknown severity, which is dropped with its details. */
const UNCLEAR = 'UNCLEAR:  ';
const OF_SERVER = /^(LOG|WARNING|ERROR|FATAL|PANIC|HINT|DETAIL)$/;
const STATEMENT = /\b(statement|plan|(?:execute|parse|bind) [^:]*|process was running|parameters):.*/i;

/**
 * Keeps what PostgreSQL says about itself, and drops statements and the values in them. The severities in another
 * language than English are unknown, so such lines are dropped too.
 */
export function withoutStatements(log: string): string {
  let severity = '';
  // A dot in a pattern would stop at these line breaks.
  const lines = piecesOf(log)
    .map(({ text, writer }) => (writer === 'unclear' ? UNCLEAR : text))
    .concat(log.endsWith('\n') ? '' : [])
    .join('\n')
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
