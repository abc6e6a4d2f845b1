import assert from 'node:assert/strict';
import { dirname } from 'node:path';
import { describe, it } from 'node:test';
import type { HostProcess, ServerSite } from '../../src/domain/cluster/other-manager.js';
import { otherManagersOf } from '../../src/setup/takeover/other-managers.js';

const DATA = '/var/lib/postgresql/15/main';
const CONF = '/etc/postgresql/15/main';

interface Host {
  readonly files?: Readonly<Record<string, string>>;
  readonly running?: readonly (Partial<HostProcess> & Pick<HostProcess, 'words'>)[];
  readonly more?: Partial<ServerSite>;
}

async function obstacles({ files = {}, running = [], more }: Host): Promise<string> {
  const processes = running.map((one) => ({
    pid: 7,
    environment: new Map(),
    folder: '/',
    isParent: false,
    ...one,
  }));
  const site: ServerSite = {
    ...{ dataDirectory: DATA, unit: 'postgresql@15-main.service', settingFiles: [`${CONF}/postgresql.conf`] },
    processes: (...names) => processes.filter(({ words }) => names.includes(words[0] ?? '')),
    isData: (path) => Promise.resolve(path === DATA),
    read: (path) => Promise.resolve(files[path]),
    list: (folder) => Promise.resolve(Object.keys(files).filter((path) => dirname(path) === folder)),
    run: () => Promise.resolve(undefined),
    databasesWith: () => Promise.resolve([]),
    ...more,
  };
  return (await otherManagersOf(site)).join('\n');
}

const cib = (type: string, pgdata?: string): Record<string, string> => ({
  '/var/lib/pacemaker/cib/cib.xml': `<cib><primitive id="ip" class="ocf" type="IPaddr2"/><primitive id="db" type="${type}">
    ${pgdata === undefined ? '' : `<nvpair id="x" value="${pgdata}" name="pgdata"/>`}</primitive></cib>`,
});
const patroni = (data: string): string => `postgresql:\n  # data_dir: /old\n  data_dir: ${data}\n`;

const refused: readonly (readonly [string, Host, RegExp])[] = [
  ['a running Patroni', { running: [{ words: ['patroni', '/a.cfg'] }], files: { '/a.cfg': patroni(DATA) } }, /^Patroni.*process 7/],
  ['a Patroni whose data directory is unknown', { running: [{ words: ['patroni'] }] }, /^Patroni.*process 7/],
  ['a stopped Patroni', { files: { '/etc/patroni/config.yml': patroni(`"${DATA}"`) } }, /mv \/etc\/patroni\/config.yml /],
  ['what Patroni has left', { files: { [`${DATA}/patroni.dynamic.json`]: '{}' } }, /rm \S+patroni.dynamic.json/],
  ['a running Pacemaker', { running: [{ words: ['pacemakerd'] }], files: cib('pgsql', DATA) }, /^Pacemaker.*--delete --resource db /],
  ['a stopped Pacemaker', { files: cib('pgsqlms', `${CONF}/`) }, /^Pacemaker.*is stopped.*mv \S+cib.xml /],
  ["a resource for Debian's unit", { files: cib('postgresql@15-main') }, /^Pacemaker/],
  ['a resource with the default data directory', { files: cib('pgsql') }, /^Pacemaker/],
  ['a running repmgrd', { running: [{ words: ['repmgrd'] }] }, /^repmgr.*process 7/],
  ['a server that repmgr has registered', { more: { databasesWith: () => Promise.resolve(['meta']) } }, /^repmgr.*database meta.*DROP EXTENSION/],
  ['a running pg_autoctl', { running: [{ words: ['pg_autoctl:', 'start/stop'], isParent: true }] }, /^pg_auto_failover.*process 7/],
  ['a stopped pg_autoctl', { files: { [`/var/lib/postgresql/.config/pg_autoctl${DATA}/pg_autoctl.cfg`]: '' } }, /rm \S+pg_autoctl.cfg/],
  ['the settings of pg_autoctl', { more: { settingFiles: [`${DATA}/postgresql-auto-failover.conf`] } }, /line that includes it/],
]; // oxfmt-ignore

describe('a takeover, and other cluster managers', () => {
  for (const [what, host, expected] of refused) {
    it(`is refused for ${what}`, async () => assert.match(await obstacles(host), expected));
  }

  it('is not refused for managers of other servers on the same host', async () => {
    const files = {
      '/etc/patroni/other.yml': '{"postgresql":{"data_dir":"/other"}}',
      '/etc/patroni/config.yml.retired': patroni(DATA),
      '/etc/repmgr.conf': "data_directory = '/other'\n",
    };
    const running = [
      ['patroni', '/etc/patroni/other.yml'],
      ['repmgrd', '--config-file=/etc/repmgr.conf'],
      ['pg_autoctl', 'run', '--pgdata', '/other'],
      ['pacemakerd'],
    ].map((words) => ({ words }));
    for (const resource of [cib('pgsql', '/other'), cib('postgresql@15-other'), cib('apache')])
      assert.equal(await obstacles({ files: { ...files, ...resource }, running }), '');
  });
});
