import type { Bouncer } from '../../domain/routing/bouncer.js';
import { preparedStatementsOf, type PreparedStatements } from '../../domain/routing/prepared-statements.js';
import type { Milliseconds } from '../../domain/time.js';
import { withTimeout } from '../../util/time/deadline.js';
import type { Service } from '../../util/tasks/service-group.js';
import { periodically } from '../../util/tasks/periodically.js';
import { proxyRounds } from '../../util/tasks/rounds.js';
import type { SettingsConsole } from './override-table.js';

const INTERVAL_WHILE_UNKNOWN: Milliseconds = 500;
const TIMEOUT: Milliseconds = 1_000;

const SINCE_1_24 = 'max_user_client_connections';

type Asked = Bouncer & Pick<SettingsConsole, 'settings'>;

/** What the installed PgBouncer can do. The configuration files follow it, also after an upgrade of PgBouncer. */
export class BouncerAbilities implements Service {
  readonly name = 'abilities of PgBouncer';
  /** The last answer. Undefined until PgBouncer has answered. */
  preparedStatements: PreparedStatements | undefined;
  /** Whether a role can have a pool_size. Undefined until PgBouncer has answered. */
  sizesRoles: boolean | undefined;
  readonly #bouncers: readonly Asked[];
  /** The minor version of the installed program. It stands in until PgBouncer has answered. */
  readonly #installed: number | undefined;

  /** @param bouncers the pooled PgBouncers. The first one that answers counts. */
  constructor(bouncers: readonly Asked[], installed?: number) {
    this.#bouncers = bouncers;
    this.#installed = installed;
  }

  /** Whether PgBouncer is 1.21 or later. An older one does not start with a setting that it does not know. */
  get isRecent(): boolean {
    if (this.preparedStatements === undefined) return (this.#installed ?? 0) >= 21;
    return this.preparedStatements !== 'unsupported';
  }

  /** `sizesRoles`, also before PgBouncer has answered. */
  get isSince124(): boolean {
    return this.sizesRoles ?? (this.#installed ?? 0) >= 24;
  }

  /** Never throws. */
  async look(signal: AbortSignal): Promise<void> {
    const within = withTimeout(signal, TIMEOUT);
    const answers = this.#bouncers.map((bouncer) => preparedStatementsOf(bouncer, within));
    this.preparedStatements = await Promise.any(answers).catch(() => this.preparedStatements);
    if (this.sizesRoles === true || this.preparedStatements === undefined) return;
    const settings = this.#bouncers.map((bouncer) => bouncer.settings(within));
    this.sizesRoles = await Promise.any(settings).then(
      (all) => all.has(SINCE_1_24),
      () => this.sizesRoles,
    );
  }

  async run(signal: AbortSignal): Promise<void> {
    const interval = (): Milliseconds =>
      this.preparedStatements === undefined ? INTERVAL_WHILE_UNKNOWN : proxyRounds.abilities;
    await periodically({ interval }, signal, () => this.look(signal));
  }
}
