import { basename, dirname, extname, join } from 'node:path';
import type { EndpointName } from '../../../domain/routing/endpoints.js';
import { PgcmError } from '../../../domain/errors.js';

/** Changes to the text of a pgbouncer.ini. The format is described in https://www.pgbouncer.org/config.html. */

export type BouncerSettings = Readonly<Record<string, string | number>>;

export interface DerivedLine {
  /** In lower case. Empty before the first heading. */
  readonly section: string;
  readonly text: string;
  /** For a line of the form `key = value`. The key keeps its quotes. */
  readonly entry: { readonly key: string; readonly value: string } | undefined;
}

export function linesOf(ini: string): readonly DerivedLine[] {
  let section = '';
  return ini.split(/\r?\n/).map((text) => {
    section = /^\s*\[([^\]]*)\]/.exec(text)?.[1]?.trim().toLowerCase() ?? section;
    const [, key, value = ''] = /^\s*("(?:[^"]|"")*"|[^\s=;#%["][^\s=]*)\s*=\s*(.*?)\s*$/.exec(text) ?? [];
    return { section, text, entry: key === undefined ? undefined : { key, value } };
  });
}

/** The settings in the section [pgbouncer]. If a setting is repeated, the last value counts. */
export function settingsOf(ini: string): Readonly<Record<string, string>> {
  return Object.fromEntries(
    linesOf(ini).flatMap(({ section, entry }) =>
      section === 'pgbouncer' && entry !== undefined ? [[entry.key, entry.value]] : [],
    ),
  );
}

/**
 * Replaces settings in the section [pgbouncer]. The new lines come last, so that they also override included files.
 * A second heading would not do: PgBouncer resets all settings when it reads the heading.
 * @throws PgcmError `bad-template`
 */
export function withSettings(
  ini: string,
  settings: BouncerSettings,
  title = 'Settings of this endpoint.',
): string {
  const lines = linesOf(ini).filter(
    ({ section, entry }) => section !== 'pgbouncer' || entry === undefined || !(entry.key in settings),
  );
  const end = lines.findLastIndex(({ section }) => section === 'pgbouncer') + 1;
  if (end === 0) {
    const why =
      'the template has no section [pgbouncer]. Move this section from the included file into the template';
    throw new PgcmError('bad-template', why);
  }
  const added = Object.entries(settings).map(([key, value]) => `${key} = ${value}`);
  return lines
    .map(({ text }) => text)
    .toSpliced(end, 0, `; ${title}`, ...added, '')
    .join('\n');
}

/** One `name=value` of a database or a user. The value keeps its quotes. */
export type Parameter = readonly [name: string, value: string];

/** Rewrites the entries of the section [databases] or [users]. If `change` returns no parameters, the entry is removed. */
export function withEntries(
  ini: string,
  section: 'databases' | 'users',
  change: (parameters: readonly Parameter[], key: string) => readonly Parameter[],
): string {
  return linesOf(ini)
    .flatMap((line) => {
      if (line.section !== section || line.entry === undefined) return [line.text];
      const before = [...line.entry.value.matchAll(/([\w-]+)\s*=\s*('(?:[^']|'')*'|\S*)/g)].map(
        ([, name = '', value = '']): Parameter => [name, value],
      );
      if (before.length === 0) return [line.text];
      const after = change(before, line.entry.key).map((parameter) => parameter.join('='));
      return after.length === 0 ? [] : [`${line.entry.key} = ${after.join(' ')}`];
    })
    .join('\n');
}

/** The settings that two PgBouncers on one host cannot share. `pgbouncer.log` becomes `pgbouncer-session.log`. */
export function ownPlaces(ini: string, name: EndpointName, port: number): BouncerSettings {
  const settings = settingsOf(ini);
  const files = ['logfile', 'pidfile'].flatMap((key) => {
    const path = settings[key] ?? '';
    if (path === '' || path.startsWith('/dev/')) return [];
    return [[key, join(dirname(path), `${basename(path, extname(path))}-${name}${extname(path)}`)] as const];
  });
  return { listen_port: port, ...Object.fromEntries(files) };
}
