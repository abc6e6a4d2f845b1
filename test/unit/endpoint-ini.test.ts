import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { ownPlaces, settingsOf, withSettings } from '../../src/adapters/pgbouncer/endpoints/derive.js';
import { outlastingSilence } from '../../src/adapters/pgbouncer/endpoints/silence-limits.js';
import { sessionIni } from '../../src/adapters/pgbouncer/endpoints/session-ini.js';
import { WriteBudget } from '../../src/proxy/write-budget.js';
import { sampleView } from '../../src/adapters/templates/template-names.js';

const INI = `[databases]
"a=b" = host=192.0.2.1 connect_query='SET x = ''pool_size=1''' pool_size = 5 pool_mode=statement
; old = host=192.0.2.1 pool_size=5

[PgBouncer]
listen_port = 6432
logfile = /var/log/postgresql/pgbouncer.log
auth_type = hba
%include /etc/pgbouncer/more.ini

[users]
app = pool_mode=transaction max_user_connections=5
`;

describe('the configuration of an endpoint', () => {
  for (const [name, ini] of [
    ['LF', INI],
    ['CRLF', INI.replaceAll('\n', '\r\n')],
  ] as const) {
    it(`keeps the site's rules for logins, and overrides the rest after the includes (${name})`, () => {
      const text = withSettings(ini, ownPlaces(ini, 'session', 6433));
      assert.deepEqual(settingsOf(text), {
        auth_type: 'hba',
        listen_port: '6433',
        logfile: '/var/log/postgresql/pgbouncer-session.log',
      });
      assert.match(text, /%include[^[]*listen_port = 6433[^[]*\[users\]/);
    });

    it(`drops the pooling of databases and users for sessions, and leaves quoted text alone (${name})`, () => {
      const lines = sessionIni({ ini, view: sampleView(), isRecent: true }).ini.split('\n');
      assert.equal(lines[1], `"a=b" = host=192.0.2.1 connect_query='SET x = ''pool_size=1'''`);
      assert.deepEqual(lines.slice(lines.indexOf('[users]') + 1), ['']);
    });
  }

  it('says what to do if the template has no section for settings', () => {
    assert.throws(
      () => withSettings('%include all.ini\n', { listen_port: 1 }),
      /no section \[pgbouncer\]\. Move/,
    );
  });
});

describe('the budget for writes to etcd', () => {
  it('allows a burst, then one write in each interval, and a burst again after a rest', () => {
    const budget = new WriteBudget(2, 10);
    const allowed = [0, 1, 2, 9, 10, 11, 20, 100, 100, 100].filter((now) => budget.take(now));
    assert.deepEqual(allowed, [0, 1, 10, 20, 100, 100]);
  });
});

it("PgBouncer's limits are raised only as far as silence-timeout needs it", () => {
  const short =
    '[pgbouncer]\ntcp_keepintvl = 2\ntcp_keepcnt = 3\nserver_connect_timeout = 30\ntcp_user_timeout = 0\n';
  assert.equal(outlastingSilence(short, 500), short);
  assert.deepEqual(settingsOf(outlastingSilence(short, 10_000)), { ...settingsOf(short), tcp_keepcnt: '7' });
  assert.deepEqual(settingsOf(outlastingSilence(short, 600_000)), {
    ...{ tcp_keepintvl: '5', tcp_keepcnt: '122', server_connect_timeout: '1202', tcp_user_timeout: '0' },
  });
});
