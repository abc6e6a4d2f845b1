import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { textOfLog } from '../../../util/text/postgres-texts.js';
import type { ExecResult } from '../../../util/exec.js';

/** pg_upgrade refers to its own files for the details, and pgcm deletes these. */
export async function whyUpgradeFailed({ stdout, stderr }: ExecResult, data: string): Promise<string> {
  const top = join(data, 'pg_upgrade_output.d');
  const names = await readdir(top, { recursive: true }).catch(() => []);
  const read = (pattern: RegExp): Promise<readonly string[]> =>
    Promise.all(names.filter((name) => pattern.test(name)).map((name) => readFile(join(top, name), 'utf8')));
  const tidy = (text: string): string => text.replace(/\s+/g, ' ').trim();
  const logs = (await read(/(dump_\d+|utility|server)\.log$/)).join('\n');
  const failed = /^pg_restore: from TOC entry \d+; \d+ \d+ (.*)$/m.exec(logs)?.[1];
  const error = /^pg_restore: error: .*?ERROR: +(.*)$/m.exec(logs)?.[1];
  if (failed !== undefined && error !== undefined)
    return `the new version rejects ${failed.replace(/ \S*$/, '')}: ${textOfLog(error)}. Change or drop that object, or install the latest minor release of the new version`;
  const said = tidy(`${stdout.split(/ ok\n|\bfatal\n/).at(-1) ?? ''} ${stderr}`).replace(
    /If you want to start the old.*?has been started\.|A list of .*|Consult the last few lines.*|Failure, exiting/g,
    '',
  );
  const objects = tidy((await read(/\.txt$/)).join(' '));
  // The sentences between the first and the last one explain the reason at length.
  const sentences = said.trim().split(/(?<=\.) (?=[A-Z])/);
  const gist = [sentences[0], ...sentences.slice(1).slice(-1)].join(' ');
  const logged = /(?:FATAL|error): (?!.*postmaster\.pid).*/.exec(logs)?.[0] ?? '';
  return tidy(objects === '' ? `${said.slice(0, 400)} ${logged}` : `${gist} ${objects.slice(0, 400)}`);
}

/** What a server rejects in its configuration: the names of settings and of libraries, and all its messages. */
export function rejectedIn(log: string): Record<'unknown' | 'missing' | 'messages', readonly string[]> {
  const all = (pattern: RegExp): string[] => [
    ...new Set([...log.matchAll(pattern)].map(([, one = '']) => one)),
  ];
  return {
    unknown: all(/unrecognized configuration parameter "(.*?)"/g),
    missing: all(/could not (?:access file|load library) "(.*?)"/g),
    messages: all(/(?:LOG|FATAL): +(.*)/g),
  };
}
