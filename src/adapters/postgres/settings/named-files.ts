/** `settings` is the syntax of postgresql.conf, and `rules` that of pg_hba.conf and pg_ident.conf. */
export type Syntax = 'settings' | 'rules';

export interface NamedFile {
  /** A file or a folder. A relative path starts in the folder of the file that names it. */
  readonly path: string;
  readonly syntax: Syntax;
  readonly isOptional: boolean;
}

const DIRECTIVE =
  /^[ \t]*(include|include_if_exists|include_dir|hba_file|ident_file)\b[ \t]*(?:=[ \t]*)?(?:'((?:[^'\\\n]|\\.|'')*)'|"([^"\n]*)"|([^\s#]+))/gim;

/** In a rule, `@FILE` stands for the names in that file. */
const LIST = /(?:^|[\s,])@([^\s,"]+)/g;

/** The other files that a configuration file of PostgreSQL refers to. */
export function filesNamedIn(text: string, syntax: Syntax): readonly NamedFile[] {
  const directives = [...text.matchAll(DIRECTIVE)].map(([, word = '', single, double, bare]): NamedFile => ({
    path: single?.replace(/\\(.)|'(')/g, '$1$2') ?? double ?? bare ?? '',
    syntax: /_file$/i.test(word) ? 'rules' : syntax,
    isOptional: /_if_exists$/i.test(word),
  }));
  const lists = syntax === 'rules' ? [...text.replace(/#.*/g, '').matchAll(LIST)] : [];
  const named = [...directives, ...lists.map(([, path = '']) => ({ path, syntax, isOptional: false }))];
  return named.filter(({ path }) => path !== '');
}
