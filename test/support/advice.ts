/** Follows the advice of a finding as its reader would. test/support/untested-cures.ts lists the findings without such a test. */
import assert from 'node:assert/strict';
import { topics } from '../../src/cli/commands.js';
import { eventually } from './eventually.js';

export interface Advised {
  readonly code: string;
  readonly hosts: readonly string[];
  readonly text: string;
  readonly wayOut: string;
  readonly isProblem: boolean;
}

export interface AdvisedCommand {
  readonly command: string;
  readonly isSql: boolean;
  /** A host's name, `the primary`, `all members`, or `there` for the hosts of the finding. Undefined if any will do. */
  readonly place: string | undefined;
  readonly database: string | undefined;
}

const SQL = /^(SELECT|ALTER|BEGIN|ROLLBACK|GRANT|TABLE|DROP|CREATE|REINDEX|VACUUM) /;
const PROGRAMS = `sudo runuser psql vacuumdb systemctl journalctl timedatectl sysctl apt du ps top patronictl
  cibadmin crm_\\w+ stonith_admin /usr/\\S+`.split(/\s+/);
const BEGINNING = `(?:pgcm (?:${topics.filter((name) => !['supervise', 'proxy'].includes(name)).join('|')})\\b|(?:${PROGRAMS.join('|')})\\b|${SQL.source.slice(1)})`;
const ENDING = String.raw`$|(?<!\.)\.(?: |$)|; [a-z]|, (?:and|or|for|unless|when|which)\b|\)| \((?:if|the|to) `;
const PIECE = String.raw`'[^']*'|"[^"]*"|\([^()]*\)|.`;
/** A command follows a colon, or stands in a sentence such as "run pgcm status on pg01". */
const COMMAND = new RegExp(
  `(?<=: )${BEGINNING}(?:${PIECE})*?(?=${ENDING})|(?<=\\b(?:[Rr]un|repeat) )${BEGINNING}(?:${PIECE})*?(?=${ENDING}| on )`,
  'g',
);

/** The commands in a finding's words, in their order. A command without a place of its own has that of the last one. */
export function commandsIn(words: string): readonly AdvisedCommand[] {
  let [end, place]: [number, string | undefined] = [0, undefined];
  return [...words.matchAll(COMMAND)].map(({ 0: command, index }) => {
    const lead = words.slice(end, index).split('. ').at(-1) ?? '';
    end = index + command.length;
    const named = /(?<=\b[Oo]n )(?:(?:pg|app)\d+|the primary|all members)\b/.exec(lead)?.[0];
    place = named ?? (/\b(there|on this member)\b/.test(lead) ? 'there' : place);
    return { command, isSql: SQL.test(command), place, database: /in the database (\w+)/.exec(lead)?.[1] };
  });
}

/** Real programs, and a way to see what pgcm finds about them. */
export interface AdviceSite {
  look(): Promise<readonly Advised[]>;
  /** Fails if the command does. */
  run(command: AdvisedCommand, found: Advised): Promise<void>;
}

/** A fault that has been caused, and what the reader adds to its advice. */
export interface Fault {
  readonly site: AdviceSite;
  /** Words of the finding, if it has other words at first. */
  readonly says?: RegExp;
  /** What the advice asks for in prose, such as to correct a file. */
  readonly byHand?: () => unknown;
  /** The places of the commands that apply, if the advice offers a choice. The first is 0, and the last -1. */
  readonly take?: readonly number[];
  /** The values of the placeholders, which are words in capitals, or three dots. */
  readonly fill?: Readonly<Record<Uppercase<string>, string>>;
  /** Once the finding has gone: ends what only made the fault last, and is a problem of its own. */
  readonly release?: () => unknown;
  /** Checks that the fault itself has gone. */
  readonly check?: () => unknown;
}

async function until(
  site: AdviceSite,
  what: string,
  isReached: (all: readonly Advised[]) => boolean,
): Promise<readonly Advised[]> {
  let all: readonly Advised[] = [];
  const check = async (): Promise<boolean> => isReached((all = await site.look()));
  await eventually(check, { limit: 90_000, every: 200, what }).catch((error: unknown) =>
    assert.fail([error, ...all.map(({ code, text, wayOut }) => `${code}: ${text} (${wayOut})`)].join('\n')),
  );
  return all;
}

function commandsOf({ text, wayOut }: Advised, { take, fill = {} }: Fault): readonly AdvisedCommand[] {
  // Some notes have their advice in the text.
  const words = commandsIn(wayOut).length > 0 ? wayOut : text;
  const all = commandsIn(words);
  const taken = take?.map((at) => all.at(at) ?? assert.fail(`there is no command ${at} in: ${words}`)) ?? all;
  assert.notEqual(taken.length, 0, `there is no command in: ${words}`);
  return taken.map((one) => ({
    ...one,
    command: one.command.replace(/\.\.\.|\b[A-Z_]+\b/g, (word) => fill[word as Uppercase<string>] ?? word),
  }));
}

/**
 * Makes the body of a test. It causes a fault, waits for the finding, and runs the commands that the finding prints.
 * The finding must then go, and leave no other problem.
 * @param codes several if the fault has several findings, which must all print these commands
 */
export const cures =
  <Args extends unknown[]>(codes: string | readonly string[], cause: (...args: Args) => Promise<Fault>) =>
  async (...args: Args): Promise<void> => {
    const wanted = [codes].flat();
    const fault = await cause(...args);
    const { site, says = /^/ } = fault;
    const pick = (all: readonly Advised[]): readonly Advised[] =>
      wanted.flatMap((code) => all.find((one) => one.code === code && says.test(one.text)) ?? []);
    const [found = assert.fail(), ...others] = pick(
      await until(site, `pgcm finds ${wanted.join()}`, (all) => pick(all).length === wanted.length),
    );
    const commands = commandsOf(found, fault);
    const typed = (one: Advised): readonly string[] => commandsOf(one, fault).map(({ command }) => command);
    for (const other of others) assert.deepEqual(typed(other), typed(found));
    await fault.byHand?.();
    for (const command of commands) await site.run(command, found);
    const gone = `${wanted.join()} has gone after: ${typed(found).join('; ')}`;
    if (fault.release) {
      await until(site, gone, (all) => all.every(({ code }) => !wanted.includes(code)));
      await fault.release();
    }
    await until(site, gone, (all) =>
      all.every(({ code, isProblem }) => !isProblem && !wanted.includes(code)),
    );
    await fault.check?.();
  };

interface Printed {
  readonly code: string;
  readonly hosts: readonly string[];
  readonly text: string;
  readonly way_out: string;
  readonly level?: string;
}

/** The findings in the output of `pgcm status --json` or `pgcm failover --dry-run --json`. */
export function printedFindings({ stdout, stderr }: Record<'stdout' | 'stderr', string>): readonly Advised[] {
  assert.notEqual(stdout, '', stderr);
  const { refusals = [], findings } = JSON.parse(stdout) as { refusals?: Printed[]; findings: Printed[] };
  return [...refusals, ...findings].map((one) => ({
    ...one,
    wayOut: one.way_out,
    isProblem: refusals.includes(one) || (one.level ?? 'note') !== 'note',
  }));
}

/** The members on which a command has to run. The primary stands in if any will do. */
export function membersFor(
  { place }: AdvisedCommand,
  { hosts }: Advised,
  primary: string,
  members: readonly string[],
): readonly string[] {
  if (place === 'there') {
    assert.notEqual(hosts.length, 0, 'the advice says "there", but the finding names no host');
    return hosts;
  }
  if (place === 'all members') return members;
  return [place === undefined || place === 'the primary' ? primary : place];
}
