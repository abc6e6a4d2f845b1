import type { Config, ConfigOf } from '../config/options.js';
import type { CommandName } from '../config/options/commands.js';
import type { Log } from '../domain/log.js';
import type { NotifyEnvironment } from '../util/sd-notify.js';
import type { Terminal } from './terminal/device.js';

/** stdout or stderr. Writing never throws, even if the reader has closed the stream. */
export interface CommandOutput {
  write(text: string): void;
  /** Like `write`, for a text that must not get lost. @throws Error if it was not written */
  readonly deliver?: ((text: string) => Promise<void>) | undefined;
  /** Whether the output goes to a terminal. */
  readonly isTerminal: boolean;
  /** Set if that terminal can show more than plain lines. */
  readonly terminal?: Terminal | undefined;
  /** If the output goes to a file of this user, lets nobody else read it. */
  readonly makePrivate?: (() => void) | undefined;
  /** Whether the output goes to an empty file, as after the shell's `>`. */
  readonly isEmptyFile?: (() => boolean) | undefined;
}

/** The values that every pgcm command receives when it starts. */
export interface CommandContext<C extends CommandName> {
  /** The options that are declared for this command. */
  readonly config: ConfigOf<C>;
  /** Reads the options as a new process would. */
  readonly rereadConfig?: (signal: AbortSignal) => Promise<Config>;
  /** The options that were given on the command line. */
  readonly flags?: ReadonlySet<string>;
  /** The arguments of a command that takes some: see `argumentTexts`. */
  readonly words?: readonly string[];
  readonly log: Log;
  /**
   * Aborted by the first SIGINT, SIGTERM or SIGHUP. `signal.reason` is then an `Interrupted` object with the exit
   * status.
   */
  readonly signal: AbortSignal;
  /** The environment variables that systemd sets for a service. */
  readonly env: NotifyEnvironment;
  readonly stdout: CommandOutput;
  readonly stderr: CommandOutput;
}

/** @returns the exit status */
export type Command<C extends CommandName> = (context: CommandContext<C>) => Promise<number>;
