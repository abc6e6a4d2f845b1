import type { Bouncer } from '../../domain/routing/bouncer.js';
import { preparedStatementsOf, type PreparedStatements } from '../../domain/routing/prepared-statements.js';
import type { Milliseconds } from '../../domain/time.js';
import { withTimeout } from '../../util/time/deadline.js';
import type { Service } from '../../util/tasks/service-group.js';
import { periodically } from '../../util/tasks/periodically.js';
import { proxyRounds } from '../../util/tasks/rounds.js';

const INTERVAL_WHILE_UNKNOWN: Milliseconds = 500;
const TIMEOUT: Milliseconds = 1_000;

/** What the installed PgBouncer can do. The configuration files follow it, also after an upgrade of PgBouncer. */
export class BouncerAbilities implements Service {
  readonly name = 'abilities of PgBouncer';
  /** The last answer. Undefined until PgBouncer has answered. */
  preparedStatements: PreparedStatements | undefined;
  readonly #bouncers: readonly Bouncer[];

  /** @param bouncers the pooled PgBouncers. The first one that answers counts. */
  constructor(bouncers: readonly Bouncer[]) {
    this.#bouncers = bouncers;
  }

  /** Never throws. */
  async look(signal: AbortSignal): Promise<void> {
    const within = withTimeout(signal, TIMEOUT);
    const answers = this.#bouncers.map((bouncer) => preparedStatementsOf(bouncer, within));
    this.preparedStatements = await Promise.any(answers).catch(() => this.preparedStatements);
  }

  async run(signal: AbortSignal): Promise<void> {
    const interval = (): Milliseconds =>
      this.preparedStatements === undefined ? INTERVAL_WHILE_UNKNOWN : proxyRounds.abilities;
    await periodically({ interval }, signal, () => this.look(signal));
  }
}
