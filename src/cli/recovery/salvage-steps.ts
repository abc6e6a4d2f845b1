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
  const file = 'DATABASE.TABLE';
  const sorted = `sort -o ${file}.old ${file}.old && sort -o ${file}.new ${file}.new`;
  return {
    // A save that fails must not replace an earlier one, which may be the only copy.
    save: `${old} ${copy('TO STDOUT')} >${file}.part && mv ${file}.part ${file}.old`,
    compare: `${primary} ${copy('TO STDOUT')} >${file}.new && (export LC_ALL=C; ${sorted} && comm -23 ${file}.old ${file}.new >${file}.lost)`,
    load: `${primary} ${copy('FROM STDIN')} <${file}.lost`,
  };
}

/** The files go to /root, which other users cannot read. */
export function salvageSteps(name: string, old: Socket, primary: Socket): string {
  const psql = ({ socketDir, port }: Socket): string =>
    `runuser -u postgres -- env -C / psql -X -h ${shellWord(socketDir)} -p ${port}`;
  const { save, compare, load } = rowCommands(psql(old), psql(primary));
  return `A read-only server has the data of ${name}. The cluster is unchanged.

Connect: ${psql(old)} DATABASE

Repeat these steps for each table that the lost commits changed. They need free space of three times its size:
if /root or /tmp lacks that, use a private directory on another disk, and set TMPDIR to it.
1. Here, save its rows. Then copy DATABASE.TABLE.old to /root on the primary.
     cd /root && ${save}
2. On the primary, list the rows that the cluster lacks, or has with other values.
     cd /root && ${compare}
3. Delete from DATABASE.TABLE.lost the rows that were deleted or changed on purpose since, and load the rest.
   If a key is taken, nothing is loaded, and the error names the line: give it a new key, or update that row yourself.
     cd /root && ${load}

Afterwards, discard the data of ${name}: pgcm rejoin
`;
}
