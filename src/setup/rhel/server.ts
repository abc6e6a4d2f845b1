import { readdir } from 'node:fs/promises';
import { dirname } from 'node:path';
import type { ClusterSecrets } from '../certificates/cluster-secrets.js';
import type { GuardedServer, PackagedServer } from '../packaging/packaged-server.js';
import { dropInOf, release, removeFiles, SERVER_DROP_IN, systemdWord } from '../packaging/units.js';
import { configFileOf, editAsPostgres } from '../programs/postgres-files.js';
import { programOf } from '../programs/postmaster.js';
import { worldReadable, type System } from '../system.js';
import { mainUnit, unitsOf } from './units.js';
import { rhel } from '../../domain/platform/rhel.js';

export const rhelServer: PackagedServer = {
  async guard(system, server) {
    const units = await guardedUnits(system, server);
    for (const unit of units) await system.write(dropInOf(unit), SERVER_DROP_IN, worldReadable);
    await system.run('systemctl', ['daemon-reload']);
    for (const unit of units) {
      await system.run('systemctl', ['disable', '--quiet', unit]);
      await release(system, unit);
    }
  },

  async changes(system, server) {
    return (await guardedUnits(system, server)).map((unit) => [
      unit,
      'disable it, and make systemctl refuse to start it',
      'take the running server out of it, so that a package upgrade does not restart the server',
      `create ${dropInOf(unit)}`,
    ]);
  },

  endGuard,

  async register(system, secrets) {
    const unit = await unitFor(system, secrets);
    if (secrets.takeover === undefined) await keepTls(system, secrets);
    await endGuard(system);
    await system.run('systemctl', ['enable', '--quiet', unit]);
    return { unit, folder: dirname(configFileOf(secrets)) };
  },
};

/** A spare unit would only advise to create a second database. A unit with another database stays the site's. */
async function guardedUnits(system: System, server: GuardedServer): Promise<readonly string[]> {
  const { own, spare } = await unitsOf(system, server);
  return [...own, ...spare];
}

async function endGuard(system: System): Promise<void> {
  const folders = await readdir('/etc/systemd/system');
  const units = folders.map((name) => name.replace(/\.d$/, '')).filter(rhel.isPostgresUnit);
  await removeFiles(system, units.filter((unit) => folders.includes(`${unit}.d`)).map(dropInOf));
}

/** The server's earlier unit, or else the package's, or else a copy of that. */
async function unitFor(system: System, secrets: ClusterSecrets): Promise<string> {
  const { postgres, place } = secrets;
  const { own, spare } = await unitsOf(system, secrets);
  const earlier = own.find((unit) => unit.split(/[-.]/)[1] === postgres);
  if (earlier !== undefined) return earlier;
  const [unit = `postgresql-${postgres}-pgcm.service`] = spare;
  if (spare.length === 0) {
    const original = await system.read(`/usr/lib/systemd/system/${mainUnit(postgres)}`);
    await system.create(`/etc/systemd/system/${unit}`, original ?? '', worldReadable);
  }
  const config = systemdWord(`config_file=${place.configFile}`).replaceAll('$', '$$$$');
  const lines = [
    '# Written by pgcm leave, so that this unit finds the server.',
    '[Service]',
    `Environment=${systemdWord(`PGDATA=${place.dataDirectory}`)}`,
    ...(place.configFile === ''
      ? []
      : ['ExecStart=', `ExecStart=${programOf(postgres, 'postgres')} -D \${PGDATA} -c ${config}`]),
  ];
  await system.write(`/etc/systemd/system/${unit}.d/data.conf`, `${lines.join('\n')}\n`, worldReadable);
  return unit;
}

const TLS_ON = 'ssl = on # with server.crt, which pgcm leave has made and signed itself';

/** A server that pgcm has created has no certificate of its own. Its clients may require TLS. */
async function keepTls(system: System, secrets: ClusterSecrets): Promise<void> {
  const [key, cert] = [
    `${secrets.place.dataDirectory}/server.key`,
    `${secrets.place.dataDirectory}/server.crt`,
  ];
  if (!(await system.exists(cert))) {
    const request = [
      'req',
      '-x509',
      '-newkey',
      'rsa:3072',
      '-nodes',
      '-days',
      '3650',
      '-subj',
      '/CN=localhost',
    ];
    await system.run('openssl', [...request, '-keyout', key, '-out', cert], { as: 'postgres' });
  }
  await editAsPostgres(system, configFileOf(secrets), (text, newline) =>
    /^[ \t]*ssl[ \t]*=/m.test(text) ? text : `${text}${newline}${TLS_ON}${newline}`,
  );
}
