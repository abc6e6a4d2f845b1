import { existsSync } from 'node:fs';
import { serverOptions } from '../../daemons/supervise/this-member.js';
import { PgcmError } from '../../domain/errors.js';
import { beginFollowing } from '../../operations/follower/begin.js';
import { FollowerData } from '../../operations/follower/data.js';
import type { FutureHost } from '../../operations/follower/readiness.js';
import { FollowerService } from '../../operations/follower/service.js';
import { FollowerTakeover } from '../../operations/follower/take-over.js';
import { places } from '../../setup/places.js';
import { postgresSettings } from '../../setup/programs/configuration.js';
import type { Command } from '../context.js';
import { showFollower } from '../status/follower.js';
import { backupSource } from './create.js';
import { choiceOfFollower } from '../../setup/init/follower.js';
import { USUAL_PORT } from '../../setup/programs/data-place.js';
import { System } from '../../setup/system.js';

const AFTER_INIT: FutureHost = {
  settingsFile: places.postgresSettings,
  settings: postgresSettings,
  files: [places.ca, places.cert, places.key, places.postgresCert, places.postgresKey],
};

/** `pgcm follow`: the work of a follower that needs the owner of the data. */
export const run: Command<'follow'> = async ({ config, flags, words = [], log, signal, stdout }) => {
  // An existing follower knows its data directory.
  const options = serverOptions({
    ...config,
    'postgres-data-dir': config['postgres-data-dir'] || '/nonexistent',
  });
  const say = (text: string): unknown => stdout.write(`${text}\n`);
  const host = existsSync(places.follower) ? AFTER_INIT : undefined;
  switch (words.join(' ')) {
    case 'begin': {
      const wish = {
        ...(await backupSource(config, say)),
        delay: flags?.has('delay') === true ? config.delay : undefined,
        version: config['postgres-version'] || undefined,
        discards: flags?.has('discard-data') === true && config['discard-data'],
      };
      await beginFollowing(options, wish, signal);
      return 0;
    }
    case 'run': {
      const data = await FollowerData.find(options);
      const future = host && {
        ...host,
        port: (await choiceOfFollower(new System(signal))).port ?? USUAL_PORT,
      };
      if (data !== undefined) await new FollowerService(data, future, log).run(signal);
      return 0;
    }
    case 'check':
      await (await FollowerTakeover.find(options, await backupSource(config, say)))?.check(host, signal);
      return 0;
    case 'status':
      return showFollower(options.stateDirectory, stdout);
    default:
      throw new PgcmError(
        'usage',
        'usage: pgcm follow begin | run | check | status. To make a follower, run: pgcm init --from-backup KIT --follow',
      );
  }
};
