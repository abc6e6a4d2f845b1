import { quote } from '../../domain/address.js';

/** An expression in double braces that is valid in Go's templates, but not in Handlebars. */
export interface GoOnlyExpression {
  readonly why: string;
  readonly offset: number;
}

export interface Translation {
  /**
   * The translated template. It has the same length as the Go template, so error messages show the correct line and
   * column.
   */
  readonly text: string;
  /**
   * Whether the template contains a Go-style comment. If a comment is alone on its line, Go keeps the line break, but
   * Handlebars removes it by default. So if this field is true, the caller must set the Handlebars option
   * `ignoreStandalone`, which keeps the line break.
   */
  readonly hasGoComment: boolean;
  /** The first `{{...}}` expression that cannot be translated. */
  readonly goOnly: GoOnlyExpression | undefined;
}

/**
 * Matches each `{{...}}`. The patterns for comments come first, because a comment may contain `}}`. The group `escape`
 * captures a backslash before `{{`, because Handlebars treats `\{{` as plain text and Go does not.
 */
const MUSTACHE =
  /(?<escape>\\?)(?<all>\{\{(?:!--[^]*?--~?\}\}|~!--[^]*?--~?\}\}|[-~]?\s*\/\*[^]*?\*\/\s*[-~]?\}\}|(?<body>[^]*?)\}\}))/g;

const GO_WORDS =
  /^(?:if|range|with|end|define|template|block|break|continue|and|or|not|eq|ne|lt|le|gt|ge|len|index|slice|html|js|urlquery|call|print|printf|println)\b/;

/**
 * Translates the placeholders and comments of Go's text/template into the syntax of Handlebars. Everything else stays
 * unchanged. This lets pgcm read templates written for its predecessor, pgsql-cluster-manager. Those templates use
 * placeholders such as `{{.Host}}` or `{{- .Host -}}`.
 */
export function fromGoTemplate(text: string): Translation {
  let hasGoComment = false;
  let goOnly: GoOnlyExpression | undefined;
  const translated = text.replace(MUSTACHE, (match: string, ...rest: unknown[]) => {
    const { escape = '', all = '', body } = rest.at(-1) as Record<string, string | undefined>;
    const offset = (rest.at(-3) as number) + escape.length;
    const isComment = body === undefined && !/^\{\{~?!/.test(all);
    const isField = body !== undefined && /^(?:-\s)?\s*\.[A-Za-z_][\w.]*\s*(?:\s-)?$/.test(body);
    if (escape !== '' && (isComment || isField)) {
      goOnly ??= {
        offset,
        why: `pgcm would treat ${quote(all)} as plain text, because there is a backslash before it: remove the backslash`,
      };
      return match;
    }
    if (isComment) {
      hasGoComment = true;
      return `${escape}${translateComment(all)}`;
    }
    if (isField) return `${escape}${translateTrims(all).replace('.', ' ')}`;
    const why = body === undefined || escape !== '' ? undefined : reasonGoOnly(body, all);
    if (why !== undefined) goOnly ??= { offset, why };
    return match;
  });
  return { text: translated, hasGoComment, goOnly };
}

/** Translates Go's markers for trimming whitespace, `{{- ` and ` -}}`, into `{{~` and `~}}`. */
function translateTrims(mustache: string): string {
  return mustache.replace(/^\{\{-(?=\s)/, '{{~').replace(/(?<=\s)-\}\}$/, '~}}');
}

/** Replaces the text of a comment with blanks, because Handlebars would end the comment at a `}}` in the text. */
function translateComment(comment: string): string {
  const open = comment.startsWith('{{-') ? '{{~!' : '{{!';
  const close = comment.endsWith('-}}') ? '~}}' : '}}';
  const inner = comment.slice(open.length, comment.length - close.length);
  return open + inner.replace(/[^\r\n]/g, ' ') + close;
}

function reasonGoOnly(body: string, all: string): string | undefined {
  const action = body.replace(/^-\s/, '').trim();
  const advice = 'use the syntax of Handlebars, for example {{#if Host}}...{{/if}}';
  if (GO_WORDS.test(action)) {
    return `${quote(all)} is an action of Go's templates. pgcm does not support this action: ${advice}`;
  }
  if (/^\$|\||:=|^[`"'(]|^\.$/.test(action) && !/\bas\s*\|/.test(action)) {
    return `pgcm does not support the expression ${quote(all)}: use only names, such as {{.Host}}`;
  }
  return undefined;
}
