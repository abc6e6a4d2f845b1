import { parseTemplate, type Entry, type ParsedTemplate } from './template-entries.js';

/** A file after an update, and what the administrator is told about it. */
export interface Merged {
  readonly text: string;
  readonly changed: readonly string[];
  /** The new defaults that were not applied, each with the reason. */
  readonly kept: readonly string[];
}

export interface MergeRequest {
  /** The template of the site. */
  readonly own: string;
  /** The templates that earlier releases wrote. */
  readonly released: readonly string[];
  /** The template that this build writes. */
  readonly wanted: string;
  /** The content of each file that `own` includes, by path. */
  readonly included?: ReadonlyMap<string, string>;
  /** Settings that must keep their value, each with the reason. */
  readonly pinned?: ReadonlyMap<string, string>;
}

type Name = readonly [section: string, key: string];

/** These settings work only together, so a site that has changed one of them keeps all. */
const TOGETHER = /^(client_tls_|server_tls_|server_reset_query)/;

/**
 * Gives a site's template the defaults that have changed since its release. A setting is updated only if it still has a
 * released default. The same holds for the comment above it. All other lines stay as they are, byte for byte.
 */
export function mergeTemplate(request: MergeRequest): Merged {
  const merge = new Merge(request);
  for (const name of merge.names()) merge.update(name);
  return merge.result();
}

const entriesOf = ({ entries }: ParsedTemplate, [section, key]: Name): readonly Entry[] =>
  entries.filter((entry) => entry.section === section && entry.keys.includes(key));

/** All that a template says about a name. It is '' if the name is not set. */
const textOf = (template: ParsedTemplate, name: Name): string =>
  entriesOf(template, name)
    .map(({ text }) => text)
    .join(' and ');

const commentOf = ({ lines }: ParsedTemplate, { comment, start }: Entry): string =>
  lines
    .slice(comment, start)
    .map((line) => line.trim())
    .join('\n');

class Merge {
  readonly #request: MergeRequest;
  readonly #own: ParsedTemplate;
  readonly #wanted: ParsedTemplate;
  readonly #released: readonly ParsedTemplate[];
  readonly #newline: string;
  /** The lines of the result: what replaces each of the site's lines, and what is inserted after it. */
  readonly #lines: string[];
  readonly #after: string[];
  /** A block can set several names, but is copied only once. */
  readonly #copied = new Set<Entry>();
  readonly #changed = new Set<string>();
  readonly #kept = new Set<string>();

  constructor(request: MergeRequest) {
    this.#request = request;
    this.#own = parseTemplate(request.own);
    this.#wanted = parseTemplate(request.wanted);
    this.#released = request.released.map((text) => parseTemplate(text));
    this.#newline = request.own.includes('\r\n') ? '\r\n' : '\n';
    this.#lines = [...this.#own.lines];
    this.#after = this.#lines.map(() => '');
  }

  /** The names in any template of pgcm, in the order of the newest. */
  names(): readonly Name[] {
    const all = [this.#wanted, ...this.#released].flatMap(({ entries }) =>
      entries.flatMap(({ section, keys }) => keys.map((key): Name => [section, key])),
    );
    return [...new Map(all.map((name) => [name.join(' '), name])).values()];
  }

  update(name: Name): void {
    const [own, wanted] = [textOf(this.#own, name), textOf(this.#wanted, name)];
    if (own === wanted) {
      this.#updateComment(name);
      return;
    }
    // The default is still the same, so there is nothing to tell the site about its own value.
    if (this.#released.every((one) => textOf(one, name) === wanted)) return;
    const why = this.#reasonToKeep(name);
    if (why !== undefined) {
      const what = own === '' ? `${name[1]} is not set` : own;
      this.#kept.add(
        `${what}: ${why}. The default is now ${wanted === '' ? 'not to set it' : `"${wanted}"`}`,
      );
      return;
    }
    const [entry] = entriesOf(this.#own, name);
    if (entry === undefined) this.#add(name);
    else this.#replace(name, entry);
    this.#changed.add(
      own === '' ? `added ${wanted}` : wanted === '' ? `removed ${own}` : `${wanted} (was: ${own})`,
    );
  }

  result(): Merged {
    const parts = this.#lines.map((line, index) => {
      const after = this.#after[index] ?? '';
      const isUnended = after !== '' && line !== '' && !line.endsWith('\n');
      return `${line}${isUnended ? this.#newline : ''}${after}`;
    });
    const text = parts.join('');
    const onlyComments = this.#changed.size === 0 && text !== this.#request.own;
    return { text, changed: onlyComments ? ["pgcm's comments"] : [...this.#changed], kept: [...this.#kept] };
  }

  #reasonToKeep(name: Name): string | undefined {
    const [section, key] = name;
    const prefix = section === 'pgbouncer' ? TOGETHER.exec(key)?.[0] : undefined;
    const isRelated = (other: string): boolean =>
      prefix === undefined ? other === key : other.startsWith(prefix);
    for (const [path, content] of this.#request.included ?? []) {
      const { entries } = parseTemplate(content, section);
      const found = entries.flatMap((one) => (one.section === section ? one.keys : [])).find(isRelated);
      if (found !== undefined) return `${path} sets ${found}`;
    }
    if (!this.#isDefault(name))
      return textOf(this.#own, name) === '' ? 'you have removed it' : 'this is your own value';
    const ownKeys = this.#own.entries.flatMap((one) => (one.section === section ? one.keys : []));
    const changed = ownKeys.find((other) => isRelated(other) && !this.#isDefault([section, other]));
    if (changed !== undefined) return `it belongs with your own ${changed}`;
    if (!this.#own.headings.has(section)) return `the template has no section [${section}]`;
    if (section === 'databases' && textOf(this.#wanted, name) === '') return 'clients may use this name';
    return this.#request.pinned?.get(key);
  }

  #isDefault(name: Name): boolean {
    return [...this.#released, this.#wanted].some((one) => textOf(one, name) === textOf(this.#own, name));
  }

  /** The line on which pgcm's comment above this entry begins. Undefined if the site has rewritten the comment. */
  #startOfOurComment(name: Name, entry: Entry): number | undefined {
    const ours = [...this.#released, this.#wanted].flatMap((template) =>
      entriesOf(template, name).map((one) => commentOf(template, one)),
    );
    // The site may have put lines of its own above pgcm's.
    for (let comment = entry.comment; comment < Math.max(entry.start, entry.comment + 1); comment += 1) {
      if (ours.includes(commentOf(this.#own, { ...entry, comment }))) return comment;
    }
    return undefined;
  }

  #updateComment(name: Name): void {
    const [[entry], [wanted]] = [entriesOf(this.#own, name), entriesOf(this.#wanted, name)];
    if (entry === undefined || wanted === undefined || this.#copied.has(wanted)) return;
    const comment = this.#startOfOurComment(name, entry);
    if (comment === undefined) return;
    if (commentOf(this.#own, { ...entry, comment }) === commentOf(this.#wanted, wanted)) return;
    this.#copied.add(wanted);
    this.#lines.fill('', comment, entry.start);
    this.#lines[entry.start] = this.#copy(wanted.comment, wanted.start) + this.#lines[entry.start];
  }

  #replace(name: Name, entry: Entry): void {
    const [wanted] = entriesOf(this.#wanted, name);
    const comment = this.#startOfOurComment(name, entry);
    if (wanted !== undefined && this.#copied.has(wanted)) return;
    this.#lines.fill('', comment ?? entry.start, entry.end);
    if (wanted === undefined) return;
    this.#copied.add(wanted);
    this.#lines[entry.start] = this.#copy(comment === undefined ? wanted.start : wanted.comment, wanted.end);
  }

  /** Inserts an entry after the nearest one that precedes it in pgcm's template, or else after the heading. */
  #add(name: Name): void {
    const [section] = name;
    const [wanted] = entriesOf(this.#wanted, name);
    if (wanted === undefined || this.#copied.has(wanted)) return;
    this.#copied.add(wanted);
    const before = this.#wanted.entries.filter((one) => one.section === section && one.start < wanted.start);
    const anchor = before
      .flatMap(({ keys }) => keys.flatMap((key) => entriesOf(this.#own, [section, key])))
      .at(-1);
    const line = anchor === undefined ? (this.#own.headings.get(section) ?? 0) : anchor.end - 1;
    const isSetApart = this.#wanted.lines[wanted.comment - 1]?.trim() === '';
    this.#after[line] += this.#copy(wanted.comment - (isSetApart ? 1 : 0), wanted.end);
  }

  /** Lines of pgcm's template, with the site's kind of line break. */
  #copy(start: number, end: number): string {
    const lines = this.#wanted.lines.slice(start, end);
    return lines.map((line) => line.trimEnd() + this.#newline).join('');
  }
}
