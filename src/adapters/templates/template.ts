import Handlebars from 'handlebars';
import { describeError, PgcmError } from '../../domain/errors.js';
import type { RouteView } from '../../domain/routing/route-view.js';
import { fromGoTemplate } from './go-template.js';
import { checkNames, type Mistake } from './template-check.js';
import { templateContext, templateNames } from './template-names.js';
import { sampleView } from './template-names.js';
import { exceededNesting, exceededSize } from './template-text.js';

export interface Template {
  render(view: RouteView): string;
  /** Whether the template uses the address of the primary. */
  readonly usesHost: boolean;
}

/**
 * Compiles a Handlebars template, such as the one for pgbouncer.ini. `{{Host}}` is the address of the primary.
 * `{{host}}` means the same, and so does `{{.Host}}`, the form used by pgsql-cluster-manager (the predecessor of pgcm).
 * For the other template variables, see template-names.ts. Nothing is HTML-escaped.
 *
 * @param name the file name to show in error messages
 * @throws PgcmError with the code `bad-template`. The message usually has the form `FILE:LINE:COLUMN: reason`
 */
export function compileTemplate(source: string, name: string): Template {
  const tooLarge = exceededSize(source);
  if (tooLarge !== undefined) throw badTemplate(name, tooLarge);
  const { text, hasGoComment, goOnly } = fromGoTemplate(source);
  if (goOnly !== undefined) throw badTemplate(name, { ...position(source, goOnly.offset), why: goOnly.why });
  const tooDeep = exceededNesting(text);
  if (tooDeep !== undefined) throw badTemplate(name, tooDeep);
  const tree = parse(text, name, hasGoComment);
  const { mistake, used } = checkNames(tree, templateNames);
  if (mistake !== undefined) throw badTemplate(name, mistake);
  if (used.size === 0) {
    const why =
      'the template uses neither {{.Host}} nor any other variable, so the generated file would never change';
    throw badTemplate(name, { line: 1, column: 1, why });
  }
  const render = Handlebars.create().compile<unknown>(tree, {
    noEscape: true,
    strict: true,
    knownHelpersOnly: true,
    ignoreStandalone: hasGoComment,
  });
  const template = {
    render: (view: RouteView) => render(templateContext(view)),
    usesHost: used.has('Host') || used.has('host'),
  };
  try {
    // Handlebars compiles lazily, so render the template once now to catch errors early.
    template.render(sampleView());
  } catch (error) {
    throw new PgcmError('bad-template', `${name}: ${describeError(error)}`, { cause: error });
  }
  return template;
}

function parse(text: string, name: string, ignoreStandalone: boolean): hbs.AST.Program {
  try {
    return Handlebars.parse(text, { ignoreStandalone });
  } catch (error) {
    // Do not attach the Handlebars error as `cause`: its message would only confuse an administrator.
    throw badTemplate(name, { ...parseErrorPosition(error), why: parseErrorText(error) });
  }
}

function badTemplate(name: string, { line, column, why }: Mistake): PgcmError {
  return new PgcmError('bad-template', `${name}:${line}:${column}: ${why}`);
}

function position(text: string, offset: number): { line: number; column: number } {
  const before = text.slice(0, offset).split('\n');
  return { line: before.length, column: (before.at(-1) ?? '').length + 1 };
}

/**
 * Finds the line and column of a Handlebars error. For mismatched blocks, such as `{{#if x}}...{{/each}}`, the error
 * object contains the position. For a syntax error, the position must be read from the lexer.
 */
function parseErrorPosition(error: unknown): { line: number; column: number } {
  const own = error as { lineNumber?: number; column?: number };
  if (own.lineNumber !== undefined && own.column !== undefined) {
    return { line: own.lineNumber, column: own.column + 1 };
  }
  const { lexer } = (Handlebars as unknown as { Parser: { lexer: Lexer } }).Parser;
  return { line: lexer.yylloc.first_line, column: lexer.yylloc.first_column + 1 };
}

interface Lexer {
  readonly yylloc: { readonly first_line: number; readonly first_column: number };
}

/**
 * Translates a Handlebars parse error into plain English. The original message spans several lines, and contains token
 * names such as OPEN_ENDBLOCK.
 */
function parseErrorText(error: unknown): string {
  const message = error instanceof Error ? error.message : describeError(error);
  const [, got] = /got '(\w+)'$/.exec(message) ?? [];
  const found: Readonly<Record<string, string>> = {
    EOF: 'a {{...}} or a {{#block}} is not closed before the end of the template',
    INVALID: 'there is an invalid character inside {{...}}, or the closing }} is missing',
    OPEN_ENDBLOCK: 'this {{/block}} has no beginning',
    INVERSE: 'this {{else}} is outside of a block, or is the second {{else}} of its block',
    CLOSE: 'a name is missing before the }}',
    CLOSE_UNESCAPED: 'there is one } too many',
  };
  if (got !== undefined) {
    return (
      found[got] ??
      'unexpected text inside {{...}}. Check whether a closing }} is missing before this position'
    );
  }
  if (message.startsWith('Lexical error')) {
    return 'the template contains an unclosed comment or a {{{{raw block}}}}. A comment that starts with "{{!--" must end with "--}}". pgcm does not support raw blocks';
  }
  const [, opened, closed] = /^(\S+) doesn't match (\S+)/.exec(message) ?? [];
  if (opened !== undefined && closed !== undefined)
    return `the block {{#${opened}}} ends with {{/${closed}}}, but must end with {{/${opened}}}`;
  return message.replace(/ - \d+:\d+$/, '');
}
