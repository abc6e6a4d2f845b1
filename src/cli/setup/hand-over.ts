import { hostname } from 'node:os';
import type { Coordination } from '../../domain/cluster/coordination.js';
import { afterShutdown } from '../../domain/operations/upkeep.js';
import { EtcdHostReports } from '../../adapters/etcd/stores/hosts/host-reports.js';
import { commonNameOf } from '../../setup/certificates/certificates.js';
import { isAppIdentity, reportName } from '../../setup/join/app-names.js';
import { describeError } from '../../domain/errors.js';
import { isPromotable } from '../../domain/operations/spec.js';
import type { Milliseconds } from '../../domain/time.js';
import { installedLoss } from '../../operations/recovery/installed.js';
import { places } from '../../setup/places.js';
import { System } from '../../setup/system.js';
import { takeTurnToReboot } from '../../operations/upkeep/turns.js';
import { until } from '../../util/time/until.js';
import type { Command } from '../context.js';
import { memberName } from '../../daemons/supervise/this-member.js';
import { EtcdJournal } from '../../adapters/etcd/stores/operations/journal.js';
import { lossEntry } from '../../operations/switchover/loss-entry.js';
import { withTimeout } from '../../util/time/deadline.js';
import { planSwitchover, runSwitchover } from '../switchover/switchover-child.js';
import { coordinationStore, entitlementStore, openEtcd } from '../../daemons/parts.js';
import type { SwitchoverOverrides } from '../../domain/operations/requests.js';

/** The shutdown ends every transaction anyway. So neither a long one, nor another job, nor a loss may prevent the switchover. */
const OPTIONS: SwitchoverOverrides = { force: 'true', 'accept-loss': 'true', 'terminate-blockers': '10s' };

/** systemd forces a reboot after 30 minutes. The switchover and the shutdown of PostgreSQL need the rest. */
const TURN_WAIT: Milliseconds = 20 * 60_000;

/** A standby that has just rebooted streams before it may be promoted. */
const SUCCESSOR_WAIT: Milliseconds = 60_000;

const RECORD_WAIT: Milliseconds = 10_000;

/** A host that is switched off does not come back. On one that was set up by hand, nothing would end the turn. */
async function takesTurns(system: System): Promise<boolean> {
  const jobs = await system.run('systemctl', ['list-jobs', '--no-legend']).catch(() => '');
  return /(reboot|kexec)\.target +start/.test(jobs) && system.exists(places.cert);
}

function candidates({ reports, spec }: Coordination, primary: string): readonly string[] {
  return reports
    .filter(
      ({ name, streams, unfit }) =>
        name !== primary && streams && unfit === undefined && isPromotable(spec, name),
    )
    .map(({ name }) => name);
}

async function reportShutdown(
  reports: EtcdHostReports,
  name: string,
  proxy: string,
  signal: AbortSignal,
): Promise<string> {
  // A recovery leaves out the reports, and the next one can be five minutes away.
  const blank = { name, certificates: [], old: [], stage: '', problem: '', keys: [] };
  const report = (await reports.read(name, signal)) ?? blank;
  await reports.put(afterShutdown(report, { at: new Date().toISOString(), proxy }), signal);
  return `the cluster knows that ${name} shuts down`;
}

export const run: Command<'hand-over'> = async ({ config, log, signal, stdout }) => {
  const say = (text: string): number => {
    stdout.write(`${text}\n`);
    return 0;
  };
  if (config['cluster-manager'] !== 'native')
    return say('the cluster manager decides what happens to the primary');
  const name = memberName(config);
  // A new host may have its name.
  if ((await installedLoss(log)) !== undefined) return say('the cluster was recovered without this host');
  const etcd = await openEtcd(config, log);
  const system = new System(signal);
  const cert = await system.read(places.cert);
  if (cert !== undefined && isAppIdentity(commonNameOf(cert))) {
    const proxy = config['proxy-id'] || hostname();
    return say(
      await reportShutdown(new EtcdHostReports(etcd), reportName(commonNameOf(cert)), proxy, signal).finally(
        () => etcd.close(),
      ),
    );
  }
  const masterKey = config['etcd-postgres-master-key'];
  // The reboot goes on in any case.
  if (await takesTurns(system))
    await takeTurnToReboot({ name, etcd, masterKey, say, signal }, TURN_WAIT).catch((error: unknown) =>
      say(describeError(error)),
    );
  const found: { to?: string | undefined; whyNot: string; isPrimary: boolean } = {
    whyNot: 'no standby can be promoted',
    isPrimary: false,
  };
  const isDecided = async (): Promise<boolean> => {
    const [reading, known] = await Promise.all([
      entitlementStore(etcd, config, log).read(signal),
      coordinationStore(etcd, config, log).read(signal),
    ]);
    found.isPrimary = reading.kind === 'record' && reading.record.primary === name;
    if (reading.kind !== 'record' || !found.isPrimary) found.whyNot = `${name} is not the primary`;
    else if (known.maintenance) found.whyNot = 'maintenance is on, so the primary stays';
    else {
      found.to = candidates(known, name).find((one) => reading.record.entitled.has(one));
      return found.to !== undefined || candidates(known, name).length === 0;
    }
    return true;
  };
  const polling = { what: 'waiting for a standby', every: 250, limit: SUCCESSOR_WAIT };
  await until(isDecided, polling, signal).finally(() => etcd.close());
  const result =
    found.to === undefined
      ? undefined
      : await runSwitchover({ kind: 'move', to: found.to, by: `the shutdown of ${name}` }, OPTIONS);
  say(result === undefined ? found.whyNot : result.failure || `${found.to} is the primary now`);
  if (!found.isPrimary) return 0;
  const loss =
    result?.ending === 'done'
      ? lossEntry(`the shutdown of ${name} has moved the primary to ${found.to}`, result.findings ?? [])
      : lossEntry(
          `${name} shuts down as the primary, which can lose the same as a switchover`,
          result?.findings ?? (await planSwitchover('', OPTIONS))?.findings ?? [],
        );
  if (loss !== undefined) {
    say(loss.text);
    const again = await openEtcd(config, log);
    await new EtcdJournal(again).add(loss, withTimeout(signal, RECORD_WAIT)).finally(() => again.close());
  }
  return result === undefined || result.failure === '' ? 0 : 1;
};
