/**
 * Splits SQL into statements, and separates their code from comments and literals, so that data is never taken for
 * code. It follows PostgreSQL's lexer with standard_conforming_strings on, and takes a text in pieces.
 */

/** A longer literal is unreadable, and a longer statement comes in parts. */
const LONGEST = 131_072;

const OPENER = /[;"']|--|\/\*|(?<![\w$\x80-\xff])(?:e'|\$(?:[a-z_\x80-\xff][\w\x80-\xff]*)?\$)/i;
const WORD_OR_OPENER = /[\w$\x80-\xff/-]/;

/** What can end each kind of quotation, and what only looks as if it did. */
const ENDINGS: Readonly<Record<string, RegExp>> = {
  "'": /''?/g,
  "e'": /''?|\\[^]/g,
  '"': /""?/g,
  '--': /[\n\r]/g,
  '/*': /\/\*|\*\//g,
};

export interface LexedStatement {
  /** In lower case, with single spaces. A literal is its index in quotes, and an unusual quoted name is `"?"`. */
  readonly code: string;
  /** Undefined stands for one with escapes, in several parts, or too long. */
  readonly literals: readonly (string | undefined)[];
  /** False if a part with more of it follows. That begins with a comma or a closing parenthesis. */
  readonly isWhole: boolean;
}

export class Lexer {
  /** Whether it has had to cut a word or a statement at an arbitrary place. */
  hasFailed = false;
  readonly #take: (statement: LexedStatement) => void;
  #rest = '';
  #code = '';
  #literals: (string | undefined)[] = [];
  #literalBytes = 0;
  #opener = '';
  #depth = 0;
  #value: string | undefined;
  /** The opener of the last literal, if only space has followed. The next literal then continues it. */
  #continues = '';

  constructor(take: (statement: LexedStatement) => void) {
    this.#take = take;
  }

  push(piece: string, isLast: boolean): void {
    let text = this.#rest + piece;
    for (let read = 1; read > 0 && text !== ''; text = text.slice(read))
      read = this.#opener === '' ? this.#readCode(text, isLast) : this.#readQuoted(text, isLast);
    this.#rest = text;
    if (isLast) this.#emit(this.#code.length);
    if (this.#code.length <= LONGEST) return;
    const cut = Math.max(this.#code.lastIndexOf(','), this.#code.lastIndexOf(')'));
    this.hasFailed ||= cut < LONGEST / 2;
    this.#emit(cut < LONGEST / 2 ? this.#code.length : cut);
  }

  /** This and `#readQuoted` return how much they have read. */
  #readCode(text: string, isLast: boolean): number {
    const found = OPENER.exec(text);
    let end = found?.index ?? text.length;
    if (found === null && !isLast) {
      while (end > 0 && WORD_OR_OPENER.test(text.charAt(end - 1))) end -= 1;
      if (text.length - end > LONGEST) [this.hasFailed, end] = [true, text.length];
    }
    const code = text.slice(0, end);
    if (/[^\t-\r ]/.test(code)) this.#continues = '';
    this.#code += code;
    if (found === null) return end;
    const [opener] = found;
    if (opener === ';') this.#emit(this.#code.length);
    else this.#opener = opener === "E'" || (opener === "'" && this.#continues === "e'") ? "e'" : opener;
    [this.#depth, this.#value] = [1, ''];
    return end + opener.length;
  }

  #readQuoted(text: string, isLast: boolean): number {
    const opener = this.#opener;
    const ending = ENDINGS[opener];
    // What follows `safe` may be the beginning of an ending.
    let safe = Math.max(0, text.length - (isLast ? 0 : opener.length));
    if (ending === undefined) {
      const end = text.indexOf(opener);
      if (end !== -1) return this.#close(text.slice(0, end), end + opener.length);
    } else {
      ending.lastIndex = 0;
      for (let found; (found = ending.exec(text)) !== null;) {
        const [mark] = found;
        if (!isLast && mark.length === 1 && ending.lastIndex === text.length) break;
        this.#depth += mark === '/*' ? 1 : mark.length === 1 || mark === '*/' ? -1 : 0;
        if (this.#depth === 0) return this.#close(text.slice(0, found.index), ending.lastIndex);
        safe = Math.max(safe, ending.lastIndex);
      }
    }
    this.#append(text.slice(0, safe));
    return safe;
  }

  #append(text: string): void {
    const fits = this.#value !== undefined && this.#literalBytes + this.#value.length + text.length < LONGEST;
    this.#value = fits ? `${this.#value ?? ''}${text}` : undefined;
  }

  #close(text: string, next: number): number {
    this.#append(text);
    const [opener, value] = [this.#opener, this.#value];
    this.#opener = '';
    if (opener === '--' || opener === '/*') this.#code += ' ';
    else if (opener === '"') {
      this.#code += /^[\w$.]+$/.test(value ?? '') ? `"${value ?? ''}"` : '"?"';
      this.#continues = '';
    } else if (this.#continues !== '') this.#literals[this.#literals.length - 1] = undefined;
    else {
      const isEscaped = opener === "e'" && value?.includes('\\') === true;
      const plain = opener.startsWith('$') ? value : value?.replaceAll("''", "'");
      this.#code += `'${this.#literals.push(isEscaped ? undefined : plain) - 1}'`;
      this.#literalBytes += value?.length ?? 0;
      this.#continues = opener;
    }
    return next;
  }

  #emit(length: number): void {
    const code = this.#code.slice(0, length).replace(/[\t-\r ]{2,}|[\t-\r]/g, ' ');
    const literals = this.#literals;
    // The indexes in what stays must not meet those of later literals.
    this.#code = this.#code.slice(length).replace(/'\d+'/g, "'0'");
    const isWhole = this.#code === '';
    [this.#literals, this.#literalBytes] = [isWhole ? [] : [undefined], 0];
    if (isWhole) this.#continues = '';
    this.#take({ code: code.replace(/^ | $/g, '').toLowerCase(), literals, isWhole });
  }
}
