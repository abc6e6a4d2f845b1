import {
  isUnexplainedWait,
  verdictOf,
  type AccessFailure,
  type ServerAccess,
  type ServerProcess,
} from '../../domain/checks/server-access.js';
import type { LocalAnswer, LocalRoles, StreamSource } from '../../domain/replication/local-role.js';
import type { Server } from '../../domain/server.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { onlyState, type LocalView } from './local-view.js';
import type { LoginCheck } from './login-check.js';
import { describeAccess } from '../../domain/problems/members/access.js';
import { accessValues, reported } from '../../domain/problems/members/reports.js';

export interface AccessWatchOptions {
  readonly server: Pick<Server, 'process' | 'writtenTimeline' | 'recovery' | 'run'>;
  readonly local: Pick<LocalRoles, 'read' | 'endOwnSessions'>;
  readonly logins: Pick<LoginCheck, 'failure'>;
  /** The option hang-timeout. */
  readonly hang: Milliseconds;
}

export interface RunningServer {
  readonly access: ServerAccess;
  readonly local: LocalView;
  readonly answer?: LocalAnswer;
}

/** Finds out the state of a PostgreSQL whose postmaster runs, whether or not pgcm can log in. */
export class AccessWatch {
  readonly #options: AccessWatchOptions;
  readonly #isDonor: (sender: StreamSource) => boolean;
  /** The postmaster to which the other fields belong. */
  #run: string | undefined;
  #last: RunningServer | undefined;
  #stoppingSince: Milliseconds | undefined;
  #unansweredSince: Milliseconds | undefined;

  /** @param isDonor whether this server is a member other than the primary */
  constructor(options: AccessWatchOptions, isDonor: (sender: StreamSource) => boolean) {
    this.#options = options;
    this.#isDonor = isDonor;
  }

  /** Undefined while PostgreSQL does not run. */
  get last(): RunningServer | undefined {
    return this.#last;
  }

  /** Since when the kept session has been waiting without a known cause. */
  get unansweredSince(): Milliseconds | undefined {
    return this.#unansweredSince;
  }

  forget(): void {
    this.#last = undefined;
    this.#stoppingSince = undefined;
    this.#unansweredSince = undefined;
  }

  async look(isStopping: boolean, signal: AbortSignal): Promise<RunningServer> {
    const { server, local } = this.#options;
    if (server.run !== this.#run) this.forget();
    this.#run = server.run;
    // A smart shutdown would wait for pgcm's sessions for ever, and they would keep answering as usual.
    if (isStopping) await local.endOwnSessions(signal);
    const role = isStopping
      ? ({ kind: 'failed', cause: 'not-accepting' } as const)
      : await local.read(signal);
    const isSilent = role.kind === 'failed' && isUnexplainedWait(role);
    this.#unansweredSince = isSilent ? (this.#unansweredSince ?? monotonic()) : undefined;
    const found = role.kind === 'answered' ? this.#withAnswer(role) : await this.#withoutAnswer(role, signal);
    const shown = [found.access.session, found.access.login].find((one) => verdictOf(one) === 'serves');
    const advice = shown && `pgcm cannot log in: ${describeAccess(shown)}`;
    this.#last = { ...found, local: { ...found.local, advice } };
    return this.#last;
  }

  #withAnswer(given: LocalAnswer): RunningServer {
    // Everybody takes a stream for a sign that the primary lives, and that this standby is up to date.
    const isFetching = given.sender !== undefined && this.#isDonor(given.sender);
    const answer = isFetching ? { ...given, receives: false, received: 0 } : given;
    const { system, inRecovery, timeline, receives: streams, received, position, replayed } = answer;
    const role = inRecovery ? 'standby' : 'primary';
    const process = { phase: 'ready', role, system, streams } as const;
    return {
      access: { process, session: undefined, login: this.#options.logins.failure },
      local: {
        ...onlyState(role),
        timeline,
        streams,
        received,
        replayed,
        position: inRecovery ? position : 0n,
      },
      answer,
    };
  }

  async #withoutAnswer(session: AccessFailure, signal: AbortSignal): Promise<RunningServer> {
    const { server, logins } = this.#options;
    const process = await server.process(signal);
    const access = { process, session, login: logins.failure };
    const state = this.#stateOf(process, session);
    if (state === 'starting') {
      const unfit = reported('unfit-starting', []);
      return { access, local: { ...onlyState(state), recovery: await server.recovery(), unfit } };
    }
    if (state === 'stopping')
      return { access, local: { ...onlyState(state), unfit: reported('unfit-stopping', []) } };
    const known = this.#last?.local.state === state ? this.#last.local : undefined;
    if (state === 'primary')
      return {
        access,
        local: known ?? { ...onlyState(state), timeline: await server.writtenTimeline(signal) },
      };
    const unfit = reported('unfit-no-session', [], accessValues(session));
    return { access, local: { ...(known ?? onlyState(state)), streams: process.streams, unfit } };
  }

  #stateOf({ phase, role }: ServerProcess, session: AccessFailure): 'starting' | 'stopping' | typeof role {
    // After the crash of a backend, PostgreSQL refuses logins before its other processes have exited.
    if (phase === 'ready') return session.cause === 'not-accepting' ? 'starting' : role;
    if (phase !== 'draining') return phase;
    // The open transactions of a primary get hang-timeout. Meanwhile, nobody else can log in.
    this.#stoppingSince ??= monotonic();
    return role === 'primary' && monotonic() - this.#stoppingSince < this.#options.hang ? role : 'stopping';
  }
}
