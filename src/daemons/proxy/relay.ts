import type { BouncerAbilities } from '../../adapters/pgbouncer/abilities.js';
import { settingsOf } from '../../adapters/pgbouncer/endpoints/derive.js';
import { isLongList } from '../../adapters/pgbouncer/endpoints/relayed-settings.js';
import { LaneFile } from '../../adapters/pgbouncer/relayed/lane-file.js';
import { LinkedLane } from '../../adapters/relay/linked-lane.js';
import { RelayLink, type RelayLinkOptions } from '../../adapters/relay/relay-link.js';
import type { ConfigOf } from '../../config/options.js';
import { pgbouncerSockets } from '../../config/relations.js';
import { laneNames, type LaneName } from '../../domain/relay/lanes.js';
import type { RelayParts } from '../../proxy/relay/relay-watch.js';
import { exec } from '../../util/exec.js';
import { platform } from '../../util/this-platform.js';

export interface WiredRelay extends RelayParts {
  readonly files: Partial<Record<LaneName, LaneFile>>;
  open(): void;
  close(): void;
}

/**
 * The relay of this host. Undefined without a list of users, which it needs for its logins.
 * @param isInstalled whether `pgcm init` or `pgcm join` has set the host up. Elsewhere, only the session endpoint uses the relay
 */
export function relayOf(
  config: ConfigOf<'proxy'>,
  options: RelayLinkOptions,
  isInstalled: boolean,
  abilities: Pick<BouncerAbilities, 'isRecent'>,
): WiredRelay | undefined {
  const hasModes = isInstalled && pgbouncerSockets(config)?.length === 1;
  const isOn = {
    pooled: hasModes,
    session: config['pgbouncer-session-port'] !== 0,
    'read-only': hasModes && config['pgbouncer-read-only-port'] !== 0,
  };
  const names = laneNames.filter((name) => isOn[name]);
  if (config['pgbouncer-users-file'] === '' || names.length === 0) return undefined;
  const link = new RelayLink(options);
  const lanes = names.map((name) => new LinkedLane(name, link, config['pgbouncer-user']));
  const files = lanes.map((lane) => new LaneFile(lane, abilities));
  const awaitsRestart = ({ written, running }: LaneFile): boolean =>
    running !== undefined &&
    !isLongList(running) &&
    isLongList(settingsOf(written?.text ?? '')['track_extra_parameters']);
  return {
    lanes: Object.fromEntries(lanes.map((lane) => [lane.name, lane])),
    files: Object.fromEntries(files.map((file) => [file.lane.name, file])),
    error() {
      const state = link.state.value;
      if (state.kind === 'down')
        return state.isAbsent && !isInstalled && !link.hasAnswered ? undefined : state.error;
      return lanes.find(({ error }) => error !== '')?.error ?? '';
    },
    async check(signal) {
      for (const lane of lanes) await lane.refresh(signal);
      // Only a restart changes the list, so it is asked for only while it differs from the file's.
      const unsettled = files.filter((file) => {
        const listed = settingsOf(file.written?.text ?? '')['track_extra_parameters'];
        return isLongList(listed) !== isLongList(file.running);
      });
      await Promise.allSettled(unsettled.map((file) => file.look(signal)));
      const found = await link.check(signal);
      return found && { ...found, awaitRestart: files.filter(awaitsRestart).map(({ lane }) => lane.name) };
    },
    open: () => link.open(),
    close: () => link.close(),
  };
}

/** The 24 of PgBouncer 1.24. The first file is written before PgBouncer can be asked, and some settings count only at a start. */
export async function installedMinor(signal: AbortSignal): Promise<number | undefined> {
  const shown = await exec(platform.pgbouncer, ['--version'], { signal, timeout: 5_000 }).catch(
    () => undefined,
  );
  return Number(/PgBouncer 1\.(\d+)/.exec(shown?.stdout ?? '')?.[1]) || undefined;
}
