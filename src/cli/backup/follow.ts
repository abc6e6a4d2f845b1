import { serverOptions } from '../../daemons/supervise/this-member.js';
import { PgcmError } from '../../domain/errors.js';
import { beginFollowing } from '../../operations/follower/begin.js';
import { FollowerData } from '../../operations/follower/data.js';
import { FollowerService } from '../../operations/follower/service.js';
import { FollowerTakeover } from '../../operations/follower/take-over.js';
import type { Command } from '../context.js';
import { showFollower } from '../status/follower.js';
import { backupSource } from './create.js';

/** `pgcm follow`: the work of a follower that needs the owner of the data. */
export const run: Command<'follow'> = async ({ config, flags, words = [], log, signal, stdout }) => {
  // An existing follower knows its data directory.
  const options = serverOptions({
    ...config,
    'postgres-data-dir': config['postgres-data-dir'] || '/nonexistent',
  });
  const say = (text: string): unknown => stdout.write(`${text}\n`);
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
      if (data !== undefined) await new FollowerService(data, log).run(signal);
      return 0;
    }
    case 'check':
      await (await FollowerTakeover.find(options, await backupSource(config, say)))?.check(signal);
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
