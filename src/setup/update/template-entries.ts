/** A line `key = value` of a template for PgBouncer, or a whole {{#if}} block around such lines. */
export interface Entry {
  readonly section: string;
  /** The names of the settings or databases that the entry sets. */
  readonly keys: readonly string[];
  /** The entry without comments and optional spaces, for comparisons and messages. */
  readonly text: string;
  /** Line numbers, from 0: the comment above the entry begins at `comment`, the entry at `start`. `end` is exclusive. */
  readonly comment: number;
  readonly start: number;
  readonly end: number;
}

export interface ParsedTemplate {
  /** Each line has its line break, if any. */
  readonly lines: readonly string[];
  readonly entries: readonly Entry[];
  /** The line of the last heading of each section. */
  readonly headings: ReadonlyMap<string, number>;
  /** The paths in %include lines. */
  readonly includes: readonly string[];
}

const SETTING = /^("(?:[^"]|"")*"|[^\s=;#%"[{][^\s=]*)\s*=\s*(.*)$/;
const BLOCK_TAG = /\{\{~?\s*(?:else\b|[#/^])[^}]*\}\}/g;
const TEMPLATE_COMMENT =
  /\{\{~?!--[\s\S]*?--~?\}\}|\{\{~?![\s\S]*?\}\}|\{\{(?:- )?\/\*[\s\S]*?\*\/(?: -)?\}\}/g;

const isComment = (line: string): boolean => /^[;#]/.test(line);
const count = (line: string, pattern: RegExp): number => line.match(pattern)?.length ?? 0;

/** Finds the entries of a template without rendering it. @param section the section in which an included file begins */
export function parseTemplate(text: string, section = ''): ParsedTemplate {
  const lines = text.split(/(?<=\n)/);
  const visible = text.replace(TEMPLATE_COMMENT, (comment) => comment.replace(/[^\n]/g, ''));
  const code = visible.split('\n').map((line) => line.trim());
  const [entries, includes, headings] = [[] as Entry[], [] as string[], new Map<string, number>()];
  let [current, comment] = [section, 0];
  for (let start = 0, end = 1; start < lines.length; start = end) {
    end = endOfBlock(code, start);
    const own = code.slice(start, end).filter((line) => line !== '' && !isComment(line));
    if (end === start + 1 && isComment(code[start] ?? '')) continue;
    const keys = own.flatMap((line) => SETTING.exec(line.replace(BLOCK_TAG, '').trim())?.[1] ?? []);
    if (keys.length > 0) {
      const normal = own.map((line) =>
        line
          .replace(SETTING, '$1 = $2')
          .replace(/[ \t]+/g, ' ')
          .trim(),
      );
      entries.push({
        section: current,
        keys: keys.map(unquoted),
        text: normal.join(' '),
        comment,
        start,
        end,
      });
    }
    for (const line of own) {
      includes.push(...(/^%include\s+(.+)$/.exec(line)?.slice(1) ?? []));
      const heading = /^\[([^\]]*)\]/.exec(line)?.[1]?.trim().toLowerCase();
      if (heading === undefined) continue;
      current = heading;
      headings.set(heading, end - 1);
    }
    comment = end;
  }
  return { lines, entries, headings, includes };
}

/** The line after the one that closes all blocks which the line `start` opens. */
function endOfBlock(code: readonly string[], start: number): number {
  let depth = 0;
  for (let index = start; index < code.length; index += 1) {
    const line = code[index] ?? '';
    depth += count(line, /\{\{~?\s*(?:#|\^\s*\w)/g) - count(line, /\{\{~?\s*\//g);
    if (depth <= 0) return index + 1;
    // A block around whole sections is too big for one entry.
    if (line.startsWith('[')) return start + 1;
  }
  return code.length;
}

function unquoted(key: string): string {
  return key.startsWith('"') ? key.slice(1, -1).replaceAll('""', '"') : key;
}
