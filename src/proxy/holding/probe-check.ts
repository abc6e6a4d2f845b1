import type { Address } from '../../domain/address.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { ProbeFinding } from '../../domain/routing/route-probe.js';
import { LogOnce } from '../../util/tasks/log-once.js';

const NEVER_ANSWERED =
  'no PostgreSQL has answered the probe since pgcm proxy was started. Until the first answer, the proxy cannot ' +
  'detect a lost primary. If the primary is lost now, clients will get errors instead of waiting. Check probe-port ' +
  'and probe-user. Also check that no firewall blocks probe-port between this host and the Postgres nodes';

const WRITE_CHECK_FAILED =
  'PostgreSQL answers, but the probe cannot find out whether PostgreSQL accepts writes. If PostgreSQL becomes read-only, ' +
  'clients will get errors instead of waiting. Check probe-user, probe-database, probe-password, pg_hba.conf, and the ' +
  'settings of the role named in probe-user';

/**
 * The proxy regularly tests the primary with a connection of its own (a probe). This class decides whether an
 * unanswered probe means that the primary is lost.
 *
 * Probes can fail even though PgBouncer reaches the primary: the option `probe-port` may be wrong, or a firewall may
 * block them. The proxy would then hold all clients until `hold-timeout` expires, although the primary is healthy. To
 * avoid this, the proxy ignores unanswered probes until it has received its first answer.
 */
export class ProbeCheck {
  readonly #log: Log;
  readonly #problems = new LogOnce();
  #wasAnswered = false;

  constructor(log: Log) {
    this.#log = log;
  }

  /** Logs each problem of the probe once. @returns whether the result of the probe can be trusted */
  see(address: Address, finding: ProbeFinding): boolean {
    switch (finding.kind) {
      case 'gone':
      case 'silent':
        if (!this.#wasAnswered && this.#problems.isNew('answer', ''))
          this.#log.warn(events.probeError, { address, error: finding.why }, NEVER_ANSWERED);
        return this.#wasAnswered;
      case 'rejects':
        // PostgreSQL is starting or stopping. That is an answer, but the probe could not test whether writes work.
        this.#settle(address, 'answer');
        break;
      case 'accepts':
        this.#settle(address, 'answer');
        if (finding.trouble === undefined) this.#settle(address, 'writes');
        else if (this.#problems.isNew('writes', finding.trouble))
          this.#log.warn(events.probeError, { address, error: finding.trouble }, WRITE_CHECK_FAILED);
        break;
      case 'writes':
      case 'read-only':
        this.#settle(address, 'answer', 'writes');
    }
    return true;
  }

  #settle(address: Address, ...subjects: readonly ('answer' | 'writes')[]): void {
    this.#wasAnswered = true;
    const settled = subjects.filter((subject) => this.#problems.settle(subject));
    if (settled.length > 0) this.#log.info(events.probeRecovered, { address });
  }
}
