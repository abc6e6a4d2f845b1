import { hostname } from 'node:os';
import { packageFile } from '../../util/files/package-root.js';
import type { System } from '../system.js';

/** Root may use files that a service may not. So this tries them with the user and the sandbox of that service. */

export type PgcmUnit = 'pgcm-supervise' | 'pgcm-proxy' | 'pgcm-join';

const SINGLE = ['User', 'Group', 'ProtectSystem', 'ProtectHome', 'PrivateTmp'];
const LISTS = ['SupplementaryGroups', 'ReadWritePaths', 'ReadOnlyPaths', 'InaccessiblePaths'];

/** The settings that decide which files a unit may use. @param files the texts of the unit and its drop-ins, in order */
export function accessSettings(files: readonly string[]): readonly string[] {
  const found = new Map<string, string>();
  for (const [, name = '', value = ''] of files.join('\n').matchAll(/^(\w+)=(.*)$/gm)) {
    if (value === '') found.delete(name);
    else if (SINGLE.includes(name)) found.set(name, value);
    else if (LISTS.includes(name)) found.set(name, `${found.get(name) ?? ''} ${value}`.trim());
  }
  return [...found].map(([name, value]) => `${name}=${value}`);
}

export type MayUse = (how: 'read' | 'write', path: string) => Promise<boolean>;

/**
 * @param dropIn further settings that the setup is going to write
 * @throws PgcmError if systemd cannot run anything in this way
 */
export async function asService(system: System, unit: PgcmUnit, dropIn = ''): Promise<MayUse> {
  const show = (name: string): Promise<string> =>
    system.run('systemctl', ['show', `--property=${name}`, '--value', `${unit}.service`]);
  const paths = [
    await show('FragmentPath'),
    ...(unit === 'pgcm-supervise' ? [packageFile('systemd', 'native.conf')] : []),
    ...((await show('DropInPaths')).match(/\S+/g) ?? []),
  ];
  // A missing file must be an error: without its settings, the trial would run as root.
  const what = `reading the unit ${unit} on ${hostname()}`;
  const files = await Promise.all(paths.map((path) => system.run('cat', ['--', path], { what })));
  const settings = accessSettings([...files, dropIn]).map((one) => `--property=${one}`);
  // Unlike --wait, a oneshot needs no D-Bus.
  const how = ['--quiet', '--collect', '--service-type=oneshot', ...settings, '--'];
  await system.run('systemd-run', [...how, 'true'], {
    what: `trying the user and the sandbox of ${unit} on ${hostname()}`,
  });
  return (use, path) =>
    system.succeeds('systemd-run', [
      ...how,
      'test',
      use === 'read' ? '-r' : '-w',
      path.split('$').join('$$'),
    ]);
}
