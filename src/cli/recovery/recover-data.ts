import { stdin } from 'node:process';
import { text } from 'node:stream/consumers';
import { PgcmError } from '../../domain/errors.js';
import { removeDurably, replaceDurably } from '../../adapters/postgres/files.js';
import { seenRecord, storeSeenRecord } from '../../adapters/postgres/replication/seen-record.js';
import {
  discardData,
  lookAtData,
  ownData,
  requireRejoinPermit,
  sealData,
  type OwnData,
} from '../../operations/recovery/own-data.js';
import { keptCommitsFile } from '../../operations/recovery/own-wal.js';
import { recoveryFiles } from '../../operations/recovery/places.js';
import { recordIn, recoveryPlan } from '../../operations/recovery/plan.js';
import type { Command } from '../context.js';
import { serverOptions } from '../../daemons/supervise/this-member.js';
import { refusing, type DataAction } from './commands.js';

export const run: Command<'recover-data'> = ({ config, words = [], log, signal, stdout, stderr }) => {
  const options = serverOptions(config);
  const print = (found: OwnData): void => stdout.write(`${JSON.stringify(ownData.encode(found))}\n`);
  const actions: Readonly<Record<DataAction, () => Promise<void>>> = {
    look: async () => print(await lookAtData(options, signal)),
    seal: async () => print(await sealData(options, false, log, signal)),
    'seal-with-archive': async () => print(await sealData(options, true, log, signal)),
    // From here on, this member trusts neither the old etcd nor its record.
    async remember() {
      const plan = recoveryPlan.parse(JSON.parse(await text(stdin)));
      const { system, counter, highest: timeline } = recordIn(plan);
      await replaceDurably(recoveryFiles(options.stateDirectory).notice, plan.notice, 0o644);
      // Its start must not wait for the lost hosts.
      await removeDurably(recoveryFiles(options.stateDirectory).members);
      const seen = await seenRecord(options.stateDirectory, options.local.timeout)(signal);
      if ((seen?.counter ?? 0) < counter)
        await storeSeenRecord(options.stateDirectory, { system, timeline, counter });
    },
    async discard() {
      const permit = await requireRejoinPermit(options, (await text(stdin)) === 'confirmed');
      await discardData(options, permit, signal);
      stdout.write(permit.reason);
    },
    async 'give-up'() {
      const file = keptCommitsFile(options);
      const kept = await file.read();
      await file.write(kept && { ...kept, isGivenUp: true });
    },
  };
  const [, action] = Object.entries(actions).find(([name]) => name === words.join(' ')) ?? [];
  if (action === undefined)
    throw new PgcmError('usage', 'only pgcm runs this command. See: pgcm recover --help');
  return refusing(stderr, action);
};
