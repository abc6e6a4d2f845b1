/** Installed hosts as the place where a test runs the commands of a finding. */
import type { Hosts } from '../../playground/hosts/hosts.js';
import { shellWord } from '../../src/util/text/shell-word.js';
import { membersFor, printedFindings, type AdviceSite } from '../support/advice.js';
import { databaseHosts } from './installed-cluster.js';
import { patient } from './recovery.js';

export interface AdviceReader {
  /** The command that prints the findings. */
  readonly looking?: string;
  /** The hosts that the advice names only by their addresses, or in prose. */
  readonly on?: readonly string[];
}

/** An administrator who reads the findings on the host `at`. They are root, so they need no sudo, and confirm with "yes". */
export function asRoot(
  hosts: Hosts,
  at: string,
  { looking = 'pgcm status', on }: AdviceReader = {},
): AdviceSite {
  return {
    look: async () => printedFindings(await hosts.run(at, `${looking} --json`, patient)),
    async run(advised, found) {
      const line = shellWord(advised.command.replace(/^sudo /, ''));
      const typed = `SYSTEMD_PAGER= script --quiet --return --command ${line} /dev/null`;
      const places = on ?? membersFor(advised, found, at, databaseHosts);
      for (const host of places) await hosts.check(host, typed, { ...patient, input: 'yes\n' });
    },
  };
}
