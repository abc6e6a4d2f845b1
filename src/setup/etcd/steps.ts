import { readTomlFile } from '../../config/files.js';
import type { Log } from '../../domain/log.js';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import { commonNameOf, DATABASE_HOST } from '../certificates/certificates.js';
import { places } from '../places.js';
import type { Step } from '../steps.js';
import type { System } from '../system.js';
import { hasEtcdSettings } from './binary.js';
import { upgradeEtcd } from './upgrade.js';
import { confineAppUsers } from './users.js';
import { withEtcd } from '../programs/etcd.js';

export interface EtcdUpdate {
  readonly system: System;
  readonly log: Log;
  /** Receives what the administrator should read after the last step. */
  readonly note: (text: string) => void;
  readonly signal: AbortSignal;
}

/** What `pgcm update-setup` does in the etcd of `pgcm init`. Only a database host and a witness have such steps. */
export async function etcdUpdateSteps(given: EtcdUpdate): Promise<readonly Step[]> {
  const { system, log, note, signal } = given;
  const cert = await system.read(places.cert);
  if (cert === undefined || commonNameOf(cert) !== DATABASE_HOST) return [];
  const { table } = await readTomlFile(places.config, signal);
  if (table['etcd-tls-cert'] !== places.cert) return [];
  const endpoints = [table['etcd-endpoints']].flat().flatMap((one) => String(one).split(','));
  const onEtcd = <T>(work: (etcd: Etcd) => Promise<T>): Promise<T> =>
    withEtcd(endpoints, { system, log, externalEtcd: undefined }, work);
  const rights: Step = {
    what: 'let each application host write only its own keys in etcd',
    run: () => onEtcd((etcd) => confineAppUsers({ etcd, log }, signal)),
  };
  const binary: Step = {
    what: 'choose the newest etcd that the other members allow, without a restart',
    run: async () => {
      const outcome = await onEtcd((etcd) => upgradeEtcd(etcd, given));
      if (outcome === undefined) return;
      note(outcome);
      // `pgcm restart --pending` goes by the report of this service.
      await system.run('systemctl', ['restart', 'pgcm-upkeep']);
    },
  };
  return (await hasEtcdSettings(system)) ? [rights, binary] : [rights];
}
