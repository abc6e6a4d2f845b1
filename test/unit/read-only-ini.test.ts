import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { parseAddress } from '../../src/domain/address.js';
import { nextHealth } from '../../src/domain/replication/replica-health.js';
import { routeView } from '../../src/domain/routing/route-view.js';
import { sessionReset } from '../../src/domain/routing/session-reset.js';
import type { BouncerSettings } from '../../src/adapters/pgbouncer/endpoints/derive.js';
import { oneOf, withVerifiableHosts } from '../../src/adapters/pgbouncer/endpoints/read-only-hosts.js';
import { readOnlyIni } from '../../src/adapters/pgbouncer/endpoints/read-only-ini.js';
import { topologyOf } from '../fakes/topologies.js';

const STANDBYS = ['10.77.0.12', '10.77.0.13'];

describe('the configuration for readers', () => {
  const topology = topologyOf('pg01');
  const view = routeView(parseAddress('10.77.0.11'), topology, nextHealth(topology, new Map(), 1, 0), 'none');
  const iniWith = (entry: string, mode: string, ca = '/cluster.crt'): string =>
    `[databases]\n${entry}\n[pgbouncer]\nserver_tls_sslmode = ${mode}\nserver_tls_ca_file = ${ca}\n`;
  const derive = (ini: string, local: BouncerSettings = {}) =>
    readOnlyIni({ ini, view, isRecent: true, local }, '/cluster.crt');
  const tls = (mode: string, ca: string, local?: BouncerSettings): readonly unknown[] => {
    const { ini, defaults } = derive(iniWith('* = host=10.77.0.11', mode, ca), local);
    return [/host=(\S+)/.exec(ini)?.[1]?.split(',').length, defaults['server_tls_sslmode']];
  };

  it("gives up the check of the name only for the cluster's own CA, or if the site says so", () => {
    assert.deepEqual(tls('verify-full', '/cluster.crt'), [2, 'verify-ca']);
    assert.deepEqual(tls('verify-full', '/company.crt'), [1, undefined]);
    assert.deepEqual(tls('verify-full', '/company.crt', { server_tls_sslmode: 'verify-ca' }), [2, undefined]);
    assert.deepEqual(tls('verify-full', '/cluster.crt', { server_tls_sslmode: 'verify-full' }), [
      1,
      undefined,
    ]);
    assert.deepEqual(tls('prefer', '/cluster.crt'), [2, undefined]);
  });

  it("keeps the site's own connect_query, and other hosts", () => {
    const { ini } = derive(
      iniWith(`a = host='10.77.0.11' connect_query='SET x.y = ''z'''\nb = host=far`, 'prefer'),
    );
    assert.match(ini, /^a = host=10.77.0.12,10.77.0.13 connect_query='SET \w+ = on; SET x.y = ''z'''$/m);
    assert.match(ini, /^b = host=far connect_query=/m);
  });

  it('still removes prepared statements after each transaction if the template does', () => {
    const reset = 'server_reset_query_always = 1\nserver_reset_query = DEALLOCATE ALL\n';
    const { fixed } = derive(iniWith('* = host=10.77.0.11', 'prefer') + reset);
    assert.equal(fixed['server_reset_query'], 'DEALLOCATE ALL; SET default_transaction_read_only = on');
  });

  it("fits pgcm's reset into the 506 bytes that PgBouncer can send", () => {
    for (const reset of [sessionReset(true), sessionReset(false)]) {
      const lines = `server_reset_query_always = 1\nserver_reset_query = ${reset}\n`;
      const own = String(
        derive(iniWith('* = host=10.77.0.11', 'prefer') + lines).fixed['server_reset_query'],
      );
      assert.match(own, /RESET ALL.*SET default_transaction_read_only = on/);
      assert.ok(Math.max(reset.length, own.length) <= 506, own);
    }
  });

  it('reduces a list of hosts on the pooled port to one, but only with verify-full', () => {
    const entry = `app_ro = host=${STANDBYS.join()} port=5432`;
    assert.equal(withVerifiableHosts(iniWith(entry, 'require')), iniWith(entry, 'require'));
    const reduced = iniWith(`app_ro = host=${oneOf(STANDBYS)} port=5432`, 'verify-full');
    assert.equal(withVerifiableHosts(iniWith(entry, 'verify-full')), reduced);
    const choices = Array.from({ length: 20 }, (_, n) => oneOf(STANDBYS, `app${n}`));
    assert.deepEqual([...new Set(choices)].sort(), STANDBYS);
  });
});
