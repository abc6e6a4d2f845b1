import type { ConfigOf } from '../../config/options.js';
import type { ArchiveQueue, Doctor } from '../../domain/checks/checkup.js';
import type { Milliseconds } from '../../domain/time.js';
import type { MemberPostgres } from '../../member/api/member-postgres.js';
import { PostgresDoctor } from '../../adapters/postgres/checkup/doctor.js';
import type { PostgresTls } from '../../adapters/postgres/client/login.js';
import { archiveBacklog } from '../../adapters/postgres/archive/archive-backlog.js';
import { DEFAULT_LOG_FILE } from '../../adapters/postgres/options.js';
import { whyNoStream } from '../../adapters/postgres/process/startup-log.js';
import { postgresOptions, replicationOptions } from '../local-postgres.js';

interface Given {
  readonly config: ConfigOf<'supervise'>;
  readonly tls: PostgresTls | undefined;
  readonly build: string;
}

/** The options that decide what a member does as the primary. */
const SHARED_OPTIONS = ['sync-mode', 'sync-standbys'] as const;

/** If pgcm runs PostgreSQL, the checkups use its superuser, which may read the configuration files. */
export function localDoctor({ config, tls, build }: Given, runsPostgres: boolean): Doctor {
  const login = (runsPostgres ? replicationOptions : postgresOptions)(config, tls);
  const dataDirectory = config['postgres-data-dir'];
  const logFile = config['postgres-log-file'] || DEFAULT_LOG_FILE;
  return new PostgresDoctor({
    build,
    runsPostgres,
    timeout: login.timeout,
    options: runsPostgres ? SHARED_OPTIONS.map((name) => ({ name, value: String(config[name]) })) : [],
    login: () => Promise.resolve(login),
    dataDirectory,
    receiverError: runsPostgres ? () => whyNoStream({ dataDirectory, logFile }) : undefined,
    standbyUser: runsPostgres ? config['standby-user'] : undefined,
    folders: runsPostgres ? [config['agent-state-dir']] : [],
    spool: runsPostgres ? (signal) => spoolIn(config['agent-state-dir'], signal) : undefined,
  });
}

async function spoolIn(stateDirectory: string, signal: AbortSignal): Promise<ArchiveQueue> {
  const { files, oldest, error } = await archiveBacklog({ stateDirectory }, signal);
  // The error can quote archive_command or its output, and with them a password. So it stays in the log of this host.
  const failure = error === undefined ? undefined : `archive_command failed for ${oldest?.name ?? 'a file'}`;
  return { files, age: oldest?.age ?? 0, error: failure };
}

/** A firewall may drop the connections to a standby, which a switchover does not need. Do not wait long for them. */
const REMOTE_TIMEOUT: Milliseconds = 1_000;

export function remoteDoctor({ config, tls, build }: Given, place: MemberPostgres['place']): Doctor {
  return new PostgresDoctor({
    build,
    runsPostgres: false,
    options: [],
    dataDirectory: undefined,
    timeout: REMOTE_TIMEOUT,
    async login(signal) {
      const { address, port } = await place(signal);
      return { ...postgresOptions(config, tls), socketDir: address, port };
    },
  });
}
