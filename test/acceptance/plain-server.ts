/** A PostgreSQL without pgcm, as the reference for what a member of the README's cluster does. */
import assert from 'node:assert/strict';
import type { RunResult } from '../../playground/exec.js';
import type { Hosts } from '../../playground/hosts/hosts.js';
import type { ReadmeHost } from '../../playground/hosts/installed.js';

/** The application host has PostgreSQL's programs, and nothing on its port. */
const PLAIN: ReadmeHost = 'app1';

export const TIMEOUTS: readonly string[] = [
  'statement',
  'lock',
  'idle_session',
  'idle_in_transaction_session',
].map((name) => `${name}_timeout`);
export const NO_TIMEOUTS: string = TIMEOUTS.map((name) => `-c ${name}=0`).join(' ');

/** The shell of the user postgres, beside a member or beside the plain server. */
export class Administrator {
  constructor(
    private readonly hosts: Hosts,
    readonly host: ReadmeHost,
  ) {}

  /** The script ends at its first error. In it, `sql` runs each argument as a statement, all in one session. */
  run(script: string, seconds = 60): Promise<RunResult> {
    const input = `{
      cd; exec 2>&1
      BIN=$(echo /usr/lib/postgresql/*/bin)
      export PATH=$BIN:$PATH PGDATA=$(echo ~/${this.host === PLAIN ? 'plain' : '*/pgcm'})
      sql() { psql -XAtq -v ON_ERROR_STOP=1 "\${@/#/--command=}"; }
      ${script}
    } </dev/null`;
    // With a scope of its own, a server that the script starts outlives it.
    const shell = `systemd-run --quiet --scope runuser -u postgres -- timeout ${seconds} bash -e -o pipefail`;
    return this.hosts.run(this.host, shell, { input, timeoutMs: (seconds + 30) * 1_000 });
  }

  async check(script: string, seconds?: number): Promise<string> {
    const { status, stdout, stderr } = await this.run(script, seconds);
    assert.equal(status, 0, `${this.host}: ${script}\n${stdout}${stderr}`);
    return stdout.trim();
  }

  /** Every promotion changes it, also one of the same member. On a standby, the result is empty. */
  timeline(): Promise<string> {
    return this.check(`export PGOPTIONS='${NO_TIMEOUTS}'
      sql "SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8) WHERE NOT pg_is_in_recovery()"`);
  }
}

/** @param settings lines for postgresql.conf */
export async function startPlainServer(hosts: Hosts, settings: string): Promise<Administrator> {
  const plain = new Administrator(hosts, PLAIN);
  await plain.check(`initdb --data-checksums --encoding UTF8 --locale C.UTF-8 --auth-local peer --auth-host scram-sha-256
    cat >>$PGDATA/postgresql.conf <<'END'\n${settings}\nEND
    pg_ctl start --log server.log`);
  return plain;
}
