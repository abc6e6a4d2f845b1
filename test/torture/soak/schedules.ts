/** pgcm's scheduled work, at intervals of minutes instead of hours, days and months. */
import type { Hosts } from '../../../playground/hosts/hosts.js';
import { readmeHosts } from '../../../playground/hosts/installed.js';
import { databaseHosts, untilWell } from '../../acceptance/installed-cluster.js';

export const REPOSITORY = '/mnt/shared/backups';

/** No option shortens the life of a certificate, so every run of the timer renews it. */
const RENEW_ALWAYS = `[Service]
ExecStart=
ExecStart=/usr/bin/pgcm renew --force --config-file /etc/pgcm/config.toml
`;

export async function shortenSchedules(hosts: Hosts): Promise<void> {
  for (const host of databaseHosts) {
    await hosts.check(
      host,
      'echo ETCD_AUTO_COMPACTION_RETENTION=5m >>/etc/pgcm/etcd.env && systemctl restart pgcm-etcd',
    );
    await untilWell(hosts, host);
  }
  const schedule = '--backup-every 2m --full-every 4m --keep-backups 2 --verify-every 4m';
  await hosts.check(
    'pg01',
    `install -d -o postgres -g postgres ${REPOSITORY} && pgcm backup setup ${REPOSITORY} ${schedule}`,
    { timeoutMs: 180_000 },
  );
  const dropIn = '/etc/systemd/system/pgcm-renew.service.d';
  for (const host of Object.keys(readmeHosts))
    await hosts.check(host, `mkdir -p ${dropIn} && cat >${dropIn}/soak.conf && systemctl daemon-reload`, {
      input: RENEW_ALWAYS,
    });
}

interface Attempt {
  readonly at: string;
  readonly member: string;
  readonly problem: string;
}

interface BackupList {
  readonly state: { readonly backups: readonly { readonly label: string }[]; readonly last?: Attempt } | null;
  readonly verified: { readonly last: Attempt; readonly last_good?: Attempt } | null;
}

/** Counts the scheduled work by its results. */
export class ScheduledWork {
  readonly failures = new Set<string>();
  readonly #backups = new Set<string>();
  readonly #verifications = new Set<string>();
  readonly #certificates = new Map(Object.keys(readmeHosts).map((host) => [host, new Set<string>()]));
  #keptBackups = 0;

  async observe(hosts: Hosts): Promise<void> {
    const { stdout } = await hosts.run('pg01', 'pgcm backup list --json');
    const { state, verified } = JSON.parse(stdout) as BackupList;
    for (const { label } of state?.backups ?? []) this.#backups.add(label);
    this.#keptBackups = state?.backups.length ?? 0;
    if (verified?.last_good) this.#verifications.add(verified.last_good.at);
    for (const [work, last] of Object.entries({ backup: state?.last, verification: verified?.last }))
      if (last?.problem)
        this.failures.add(`a ${work} failed on ${last.member} at ${last.at}: ${last.problem}`);
    for (const [host, seen] of this.#certificates)
      seen.add(await hosts.check(host, 'cat /etc/pgcm/tls/host.crt'));
  }

  counts(): Readonly<Record<string, number>> {
    return {
      backups: this.#backups.size,
      expired_backups: this.#backups.size - this.#keptBackups,
      verifications: this.#verifications.size,
      renewals_on_each_host: Math.min(...[...this.#certificates.values()].map(({ size }) => size - 1)),
    };
  }
}
