import { shellWord } from '../../util/text/shell-word.js';

/** Where a PostgreSQL listens on its own host. */
export interface Socket {
  readonly socketDir: string;
  readonly port: number;
}

/**
 * The shell commands that bring the rows of a table back, given psql for each server. They compare whole rows, one line
 * of COPY each, because an INSERT that skips existing keys drops a lost row whose key a sequence has given out again.
 */
export function rowCommands(old: string, primary: string): Record<'save' | 'compare' | 'load', string> {
  const copy = (direction: string): string => `-c 'COPY TABLE ${direction}' DATABASE`;
  const sorted = 'sort -o TABLE.old TABLE.old && sort -o TABLE.new TABLE.new';
  return {
    save: `${old} ${copy('TO STDOUT')} >TABLE.old`,
    compare: `${primary} ${copy('TO STDOUT')} >TABLE.new && (export LC_ALL=C; ${sorted} && comm -23 TABLE.old TABLE.new >TABLE.lost)`,
    load: `${primary} ${copy('FROM STDIN')} <TABLE.lost`,
  };
}

/** The files go to /root, which other users cannot read. */
export function salvageSteps(name: string, old: Socket, primary: Socket): string {
  const psql = ({ socketDir, port }: Socket): string =>
    `runuser -u postgres -- env -C / psql -X -h ${shellWord(socketDir)} -p ${port}`;
  const { save, compare, load } = rowCommands(psql(old), psql(primary));
  return `A read-only server has the data of ${name}. The cluster is unchanged.

Connect: ${psql(old)} DATABASE

For each table that the lost commits changed:
1. Here, save its rows. Then copy the file to /root on the primary.
     cd /root && ${save}
2. On the primary, list the rows that the cluster lacks, or has with other values.
     cd /root && ${compare}
3. Delete from TABLE.lost the rows that were deleted or changed on purpose since, and load the rest.
   If a key is taken, nothing is loaded, and the error names the line: give it a new key, or update that row yourself.
     cd /root && ${load}

Afterwards, discard the data of ${name}: pgcm rejoin
`;
}
