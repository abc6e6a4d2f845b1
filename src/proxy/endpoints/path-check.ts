import { no, yes, type HealthAnswer } from '../../domain/checks/health.js';
import { describeError } from '../../domain/errors.js';
import type { Bouncer } from '../../domain/routing/bouncer.js';
import type { ConfiguredServer } from '../../domain/routing/endpoints.js';
import type { ProbeFinding } from '../../domain/routing/route-probe.js';
import type { Milliseconds } from '../../domain/time.js';
import type { Chore } from '../../util/tasks/chores.js';
import { proxyRounds } from '../../util/tasks/rounds.js';

export interface PathTools {
  /** Reads the configuration file of a PgBouncer. */
  readonly serversIn: (file: string, signal: AbortSignal) => Promise<readonly ConfiguredServer[]>;
  readonly probe: (server: ConfiguredServer, signal: AbortSignal) => Promise<ProbeFinding>;
}

export interface PathCheckOptions extends PathTools {
  readonly endpoint: string;
  readonly file: string;
  readonly bouncers: readonly Pick<Bouncer, 'databases'>[];
  /** Whether etcd and the probe of the primary cannot tell if this endpoint works. */
  readonly isNeeded: () => boolean;
  readonly isPaused: () => boolean;
  /** Without a route from etcd, the file may be outdated, and only a probe can vouch for it. */
  readonly hasRoute: () => boolean;
}

/** Checks the path of an endpoint's clients: its PgBouncer, and the servers in its file. It changes nothing. */
export class PathCheck implements Chore {
  readonly name: string;
  readonly every: Milliseconds = proxyRounds.paths;
  readonly #options: PathCheckOptions;
  #answer: HealthAnswer | undefined;

  constructor(options: PathCheckOptions) {
    this.name = `path of the ${options.endpoint} endpoint`;
    this.#options = options;
  }

  /** Undefined while it is not needed, and before its first result. */
  get answer(): HealthAnswer | undefined {
    return this.#options.isNeeded() ? this.#answer : undefined;
  }

  async look(signal: AbortSignal): Promise<void> {
    this.#answer = this.#options.isNeeded()
      ? await this.#check(signal).catch((error: unknown) => no(describeError(error)))
      : undefined;
  }

  async #check(signal: AbortSignal): Promise<HealthAnswer | undefined> {
    const { endpoint, file, bouncers, serversIn, probe, isPaused, hasRoute } = this.#options;
    await Promise.all(bouncers.map((bouncer) => bouncer.databases(signal)));
    const isForReaders = endpoint === 'read-only';
    const answers = await Promise.all(
      (await serversIn(file, signal)).map(async (server) => {
        const found = await probe(server, signal);
        if (found.kind === 'accepts' && !isForReaders && !hasRoute())
          return no(
            `${server.host} may be a standby: etcd has not confirmed it, and the probe has no login there`,
          );
        return 'why' in found && !(isForReaders && found.kind === 'read-only')
          ? no(found.why)
          : yes(
              `PgBouncer points to ${server.host}, which accepts clients; etcd has not confirmed that address`,
            );
      }),
    );
    const [first] = answers;
    // The entries may be in an included file.
    if (first === undefined) return hasRoute() ? undefined : no(`${file} names no server for this endpoint`);
    return answers.find(({ ok }) => ok) ?? (isPaused() ? yes('clients wait for a primary') : first);
  }
}
