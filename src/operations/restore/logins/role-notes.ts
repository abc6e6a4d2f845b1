import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { makeFolder, replaceDurably } from '../../../adapters/postgres/files.js';
import type { ServerOptions } from '../../../adapters/postgres/options.js';
import type { RoleDifferences } from '../../../adapters/postgres/roles/role-states.js';
import { HOST_ROLE } from '../../../domain/cluster/host-logins.js';
import { statePath } from '../../../util/files/state-paths.js';
import { asJson, readState } from '../../../util/files/state-reader.js';

/** What a restore has found out about the roles of its data, and how it tells the administrator. */

const names = z.array(z.string()).readonly();

const stored = z.object({
  data: z.string(),
  lastCommitAt: z.iso.datetime().optional(),
  differences: z.array(z.object({ changed: names, created: names, dropped: names, rejoined: names })),
});

type Stored = z.infer<typeof stored>;

/** They outlast a restart of pgcm, after which the data no longer shows these facts. */
export class RoleNotes {
  readonly #file: string;
  readonly #data: string;

  /** @param data names the data. Notes on other data do not count */
  constructor({ stateDirectory }: Pick<ServerOptions, 'stateDirectory'>, data: string) {
    this.#file = statePath(stateDirectory, 'role-notes.json');
    this.#data = data;
  }

  async read(): Promise<Stored> {
    const found = await readState(this.#file, 'role-notes.json', asJson(stored));
    return found?.data === this.#data ? found : { data: this.#data, differences: [] };
  }

  async add(differences: RoleDifferences): Promise<void> {
    const known = await this.read();
    await this.#write({ ...known, differences: [...known.differences, differences] });
  }

  /** For data that has just been replayed. */
  begin(lastCommit: Date | undefined): Promise<void> {
    return this.#write({ data: this.#data, lastCommitAt: lastCommit?.toISOString(), differences: [] });
  }

  #write(notes: Stored): Promise<void> {
    return replaceDurably(this.#file, JSON.stringify(notes), 0o600);
  }
}

const LEADS: Readonly<Record<keyof RoleDifferences, string>> = {
  rejoined: 'these roles are back in a dropped or renamed group, with its privileges on objects',
  changed: "these roles keep today's password, login and rights",
  created: 'these newer roles stay, but only their groups have privileges in the data',
  dropped: 'these roles were dropped since, and cannot log in',
};

export function describeRoles(...all: readonly RoleDifferences[]): readonly string[] {
  return (['rejoined', 'changed', 'created', 'dropped'] as const).flatMap((kind) => {
    const roles = [...new Set(all.flatMap((one) => one[kind]))].filter((name) => !HOST_ROLE.test(name));
    return roles.length === 0 ? [] : `${LEADS[kind]}: ${roles.join(', ')}`;
  });
}

/** A member's answer cuts what goes beyond these. */
const [MOST_WARNINGS, LONGEST_WARNING] = [5, 200];

/** The warnings for an answer, with those about the roles first. What does not fit is in a file, which the last one names. */
export async function fitted(
  { stateDirectory, member }: Pick<ServerOptions, 'stateDirectory' | 'member'>,
  ofRoles: readonly string[],
  others: readonly string[],
): Promise<readonly string[]> {
  const all = [...new Set([...ofRoles, ...others])];
  if (all.length <= MOST_WARNINGS && ofRoles.every(({ length }) => length <= LONGEST_WARNING)) return all;
  const folder = statePath(stateDirectory, 'restore');
  const file = join(folder, 'warnings.txt');
  await makeFolder(folder);
  await writeFile(file, `${all.join('\n')}\n`);
  const cut = (line: string): string =>
    line.length <= LONGEST_WARNING
      ? line
      : `${line.slice(0, LONGEST_WARNING - 4).replace(/, [^,]*$/, ',')} ...`;
  return [
    ...all.slice(0, MOST_WARNINGS - 1).map(cut),
    `all ${all.length} warnings are in ${file} on ${member}`,
  ];
}
