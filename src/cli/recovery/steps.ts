import { PgcmError } from '../../domain/errors.js';
import type { Revision } from '../../domain/routing/route.js';
import { requester } from '../../util/requester.js';
import { EtcdJournal } from '../../adapters/etcd/stores/operations/journal.js';
import { keys, recoveryKeys } from '../../adapters/etcd/stores/keys.js';
import { changesOf, replaceEtcd } from '../../operations/recovery/new-etcd.js';
import { noticeIn } from '../../operations/recovery/notices.js';
import { ownData } from '../../operations/recovery/own-data.js';
import { planFor, recordIn, recoveryPlan, type RecoveryPlan } from '../../operations/recovery/plan.js';
import { lostIn } from '../../operations/recovery/verdict.js';
import { clientUrl } from '../../setup/programs/configuration.js';
import { readAuthority } from '../../setup/certificates/identity.js';
import { forget } from '../../setup/leave/leave.js';
import { places } from '../../setup/places.js';
import { insist, type Step } from '../../setup/steps.js';
import { parseStored, withFormat } from '../../setup/stored-file.js';
import { removeDurably } from '../../adapters/postgres/files.js';
import { seenRecord } from '../../adapters/postgres/replication/seen-record.js';
import { memberName } from '../../daemons/supervise/this-member.js';
import { coordinationStore, entitlementStore, isOwnEtcd, routeStore } from '../../daemons/parts.js';
import { thisHost } from '../setup/setup.js';
import { asDataOwner } from './commands.js';
import type { Findings, Recovering } from './look.js';

/** The steps of `pgcm recover`. */

const SUPERVISE = 'pgcm-supervise';

/** Whether this member has written the record since the plan. From then on, the plan must not replace anything. */
async function hasMovedOn(
  { config, stateDirectory, signal }: Recovering,
  plan: RecoveryPlan,
): Promise<boolean> {
  const seen = await seenRecord(stateDirectory, config['postgres-timeout'])(signal);
  return (seen?.counter ?? 0) > recordIn(plan).counter;
}

/**
 * The plan of an earlier run that has passed the point of no return. Any other plan may be months old: the cluster may
 * have healed, or lost further hosts.
 */
export async function storedPlan(given: Recovering): Promise<RecoveryPlan | undefined> {
  const { system, etcd, notices, signal } = given;
  const text = await system.read(places.recovering);
  if (text === undefined) return undefined;
  const plan = parseStored(recoveryPlan, text, places.recovering);
  if (plan.newEtcd !== undefined && !(await hasMovedOn(given, plan)))
    return notices.signed === plan.notice ? plan : undefined;
  const stored = await etcd.get(recoveryKeys.notice, signal).catch(() => undefined);
  return stored?.kv?.value.toString() === plan.notice ? plan : undefined;
}

/** Until this step has ended, the cluster can go on as before. */
export function decidingStep(given: Recovering, found: Findings, onPlan: (plan: RecoveryPlan) => void): Step {
  const { config, system } = given;
  const { self, all, seen, situation, known, from, data } = found;
  const hasArchive = data.archive === 'later';
  const decide = async (): Promise<void> => {
    const sealed = await asDataOwner(given, hasArchive ? 'seal-with-archive' : 'seal');
    const plan = {
      ...planFor({
        self,
        all,
        seen,
        lost: lostIn(situation),
        data: ownData.parse(JSON.parse(sealed)),
        sortsOtherwise: found.sortsOtherwise !== undefined,
        now: new Date(),
        replaced: typeof from === 'bigint' ? undefined : { ...from, url: clientUrl(self.address) },
        authorityKey: (await readAuthority(system))?.key,
      }),
      isStrict: (known.spec?.syncMode ?? config['sync-mode']) === 'strict',
    };
    await system.write(places.recovering, JSON.stringify(withFormat(plan)), {
      owner: 'root:root',
      mode: 0o600,
    });
    if (typeof from === 'bigint') await commit(given, plan, from);
    onPlan(plan);
  };
  return {
    what: hasArchive ? 'fetch the later WAL from the archive' : `find the end of the WAL of ${self.name}`,
    run: async () => {
      await system.run('systemctl', ['stop', SUPERVISE]);
      await decide().catch(async (error: unknown) => {
        await system.succeeds('systemctl', ['start', '--no-block', SUPERVISE]);
        throw error;
      });
    },
  };
}

async function commit({ etcd, signal }: Recovering, plan: RecoveryPlan, revision: Revision): Promise<void> {
  const compare = [{ key: keys.entitlement, modRevision: revision }];
  if ((await etcd.txn({ compare, then: changesOf(plan) }, signal)).succeeded) return;
  await removeDurably(places.recovering);
  throw new PgcmError(
    'conflict',
    'another member has just changed the record of who may be promoted. See: pgcm status',
  );
}

export function finishingSteps(
  given: Recovering,
  isNewEtcd: boolean,
  planned: () => RecoveryPlan,
): readonly Step[] {
  const { config, system, etcd, notices, log, signal } = given;
  const name = memberName(config);
  let progress: string | undefined;
  const isPromoted = async (report: (progress: string) => void): Promise<boolean> => {
    const reading = await entitlementStore(etcd, config, log).read(signal);
    const { reports, members } = await coordinationStore(etcd, config, log).read(signal);
    if (reading.kind !== 'record' || reading.record.timeline <= recordIn(planned()).highest) {
      const own = reports.find((one) => one.name === name);
      progress = own?.progress;
      if (own?.problem !== undefined) report(own.problem.text);
      return false;
    }
    const route = await routeStore(etcd, config, log).read(signal);
    const address = members.find((one) => one.name === reading.record.primary)?.address;
    return route.kind === 'route' && route.route.address === address;
  };
  return [
    {
      what: isNewEtcd
        ? `start a new etcd on ${name}, with the settings of the cluster`
        : 'remember the recovery on this host',
      run: async () => {
        const plan = planned();
        if (await hasMovedOn(given, plan)) return;
        await system.run('systemctl', ['stop', SUPERVISE]);
        await asDataOwner(given, 'remember', JSON.stringify(plan));
        await notices.learn(plan.notice);
        if (plan.newEtcd !== undefined)
          await replaceEtcd({ ...given, host: await thisHost(config) }, plan, plan.newEtcd);
      },
    },
    {
      what: `promote ${name}`,
      run: async (report) => {
        await system.run('systemctl', ['start', SUPERVISE]);
        const advice = `See: pgcm status, and journalctl --unit ${SUPERVISE}`;
        await insist(
          `waiting until ${name} is the primary`,
          { gauge: () => progress, stall: 3_600_000 },
          () => isPromoted(report),
          advice,
          signal,
        );
      },
    },
    {
      what: 'remove the lost hosts, so that new ones can take their names',
      run: async () => {
        const plan = planned();
        const { members } = await coordinationStore(etcd, config, log).read(signal);
        // A new host may have joined since an earlier run.
        for (const lost of plan.lost.filter((one) => !members.some((member) => member.name === one)))
          await forget({ name: lost, etcd, isExternalEtcd: !isOwnEtcd(config), log, signal });
        const [{ count }, at] = [noticeIn(plan.notice), new Date().toISOString()];
        const text = `${name} has become the primary in a recovery${plan.lost.length > 0 ? `, without ${plan.lost.join(', ')}` : ''}`;
        const entry = { id: `recovery-${count}`, at, kind: 'recover', by: requester(), text };
        await new EtcdJournal(etcd).add({ ...entry, elapsed: undefined, outcome: undefined }, signal);
        await removeDurably(places.recovering);
      },
    },
  ];
}
