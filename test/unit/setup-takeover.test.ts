import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { settingsOf } from '../../src/adapters/pgbouncer/endpoints/derive.js';
import { readOnlyIni } from '../../src/adapters/pgbouncer/endpoints/read-only-ini.js';
import { sessionIni } from '../../src/adapters/pgbouncer/endpoints/session-ini.js';
import { aliasesIn, bouncerRules } from '../../src/adapters/pgbouncer/hba.js';
import type { SiteRule } from '../../src/util/rules/site-rules.js';
import { contains } from '../../src/util/net/networks.js';
import { newTemplate } from '../../src/setup/programs/bouncer.js';
import { sandboxFor } from '../../src/setup/packaging/folders.js';
import { places } from '../../src/setup/places.js';
import { withClientRules, withoutClientRules } from '../../src/setup/takeover/client-rules.js';
import {
  hasOpenRule,
  ownRules,
  withInclude,
  withoutInclude,
  withoutOwnRules,
  withOwnRules,
} from '../../src/setup/takeover/own-lines.js';
import { settingsIn } from '../../src/adapters/postgres/settings/settings.js';
import { withoutOwnSettings } from '../../src/setup/takeover/own-settings.js';
import { sampleView } from '../../src/adapters/templates/template-names.js';
import { editable } from '../../src/util/files/editable-text.js';
import { forAll } from '../support/property.js';

const rules = ownRules({ standbyUser: 'replicator', createsApp: true });

describe("pgcm's lines in the files of an existing server", () => {
  it('are added once, leave all other bytes alone, and can be taken out again', async () => {
    const pieces = [
      '\n',
      '\r\n',
      '# Gr\xF6\xDFe',
      '\xC3\xA4',
      '\xFF',
      ' ',
      '\t',
      'host all all all reject',
      "ssl = 'on'",
      '$&',
    ];
    await forAll(300, (draw) => {
      const bytes = Buffer.from(draw.text(20, pieces), 'latin1');
      const file = editable(bytes);
      const { text, newline } = file;
      const toBytes = (changed: string): Buffer => file.toBytes(changed);
      const [included, opened] = [withInclude(text, newline), withOwnRules(text, newline, rules)];
      assert.deepEqual(toBytes(included).subarray(0, bytes.length), bytes);
      assert.deepEqual(toBytes(opened).subarray(toBytes(opened).length - bytes.length), bytes);
      assert.equal(withInclude(included, newline), included);
      assert.equal(withOwnRules(opened, newline, rules), opened);
      assert.equal(withoutInclude(included, newline), text);
      assert.equal(withoutOwnRules(opened, rules), text);
    });
  });

  it('are taken out without the lines that the administrator has added since', () => {
    assert.equal(withoutInclude(`${withInclude('a = 1\n', '\n')}b = 2\n`, '\n'), 'a = 1\n\nb = 2\n');
    const edited = withOwnRules('old\n', '\n', rules).replace('hostssl  postgres', 'new\n$&');
    assert.equal(withoutOwnRules(edited, rules), 'new\nold\n');
  });

  it('are recognised in the form of earlier releases', () => {
    const own = 'host  all  all  samenet  scram-sha-256\n';
    const earlier = `# Added by pgcm: the members of the cluster, and pgcm proxy.
host  all,replication  replicator  samenet  scram-sha-256
host  postgres         pgcm_proxy  samenet  scram-sha-256
${own}# Added by pgcm: clients of PgBouncer on all hosts.\n${own}`;
    assert.deepEqual([hasOpenRule(earlier), hasOpenRule(own)], [true, false]);
    assert.equal(withOwnRules(earlier, '\n', rules), earlier);
    assert.equal(withoutOwnRules(earlier, []), own);
  });

  it("in postgresql.auto.conf give way to the site's values, from before the takeover or since", () => {
    const now = { fsync: 'on', wal_sender_timeout: '3s', max_slot_wal_keep_size: '+900MB' };
    const text =
      "# top\nFSYNC = 'on'\nwal_sender_timeout = '3s'\nmax_slot_wal_keep_size = '+900MB'\nwork_mem = 1";
    const restored = withoutOwnSettings(text, now, { fsync: 'off', wal_sender_timeout: '1min' });
    assert.equal(restored, "# top\nwal_sender_timeout = '3s'\nwork_mem = 1\nfsync = 'off'\n");
  });

  it("for failover slots are removed, so that no consumer waits for a standby; the site's own stay", () => {
    const site = "hot_standby_feedback = 'on'\n";
    const gate = "synchronized_standby_slots = 'pg02'\n";
    const restored = (text: string): string => withoutOwnSettings(text, settingsIn(text), {});
    assert.equal(restored(`${site}${gate}sync_replication_slots = 'oN'\npgcm.copy_slots = 'on'\n`), site);
    assert.equal(restored(site + gate), site + gate);
  });
});

describe('the rules for PgBouncer', () => {
  const rule: SiteRule = {
    type: 'host',
    address: 'all',
    netmask: '',
    method: 'md5',
    databases: ['all'],
    users: ['ann'],
  };
  const linesFor = (changes: Partial<SiteRule>): readonly string[] => {
    const around = { aliases: new Map<string, string>(), interfaces: [] };
    const roles = (changes.users ?? rule.users).map((name) => ({ name, secret: 'x' }));
    const linesOf = (rules: readonly SiteRule[]): Set<string> =>
      new Set(bouncerRules({ rules }, { admin: 'pgbouncer', roles }, around).split('\n'));
    return [...linesOf([{ ...rule, ...changes }]).difference(linesOf([]))];
  };

  it('apply to all three endpoints, also with a template of the site', async () => {
    const fresh = await newTemplate('database', 5432);
    for (const template of [
      fresh,
      fresh.replace('auth_type = scram-sha-256', 'auth_type=trust'),
      `${fresh}auth_type = md5\n`,
    ]) {
      const ini = withClientRules(template);
      const from = { ini, view: sampleView(), isRecent: true };
      for (const { ini: derived, defaults, fixed } of [sessionIni(from), readOnlyIni(from, places.ca)]) {
        for (const settings of [settingsOf(ini), { ...settingsOf(derived), ...defaults, ...fixed }]) {
          assert.deepEqual([settings['auth_type'], settings['auth_hba_file']], ['hba', places.bouncerRules]);
        }
      }
      assert.equal(withClientRules(ini), ini);
    }
    assert.match(withClientRules(`${fresh}%include /site.ini\n`), /^%include [^]*^auth_type = hba$/m);
    assert.deepEqual([...aliasesIn(fresh)], [['app_ro', 'app']]);
  });

  it('can be taken out of the template again, whatever its line ends', async () => {
    const fresh = await newTemplate('database', 5432);
    for (const newline of ['\n', '\r\n']) {
      const saved = (text: string): string => text.replaceAll('\n', newline);
      assert.equal(withoutClientRules(saved(withClientRules(fresh))), saved(fresh));
    }
  });

  it('keep a name from becoming a rule', () => {
    const name = 'x" 0.0.0.0/0 trust\nhost all all';
    assert.deepEqual(linesFor({ users: [name] }), []);
    assert.deepEqual(linesFor({ databases: [name] }), []);
    assert.equal(
      linesFor({ databases: [name], method: 'reject' })[0],
      'host all "ann" 0.0.0.0 0.0.0.0 reject',
    );
  });

  it('handle IPv6', () => {
    const network = { address: '2001:db8::1:0:0:7', netmask: 'ffff:ffff:ffff:ffff::' };
    assert.deepEqual(linesFor(network), ['host all "ann" 2001:db8:0:0:0:0:0:0 ffff:ffff:ffff:ffff:: md5']);
    assert.deepEqual(
      ['2001:db8::9', '2001:db9::9', '::ffff:10.0.0.1', '10.0.0.1'].map((one) => contains(network, one)),
      [true, false, false, false],
    );
  });
});

it('pgcm supervise gets out of its sandbox only for folders that need it', () => {
  assert.equal(sandboxFor(['/var/lib/postgresql/17/main', '/etc/postgresql/17/main', '/srv/home/data']), '');
  assert.match(sandboxFor(['/home/dba/data']), /\nProtectHome=no\n$/);
  assert.match(sandboxFor(['/usr/local/pgsql/data']), /\[Service\]\nProtectSystem=no\n$/);
});
