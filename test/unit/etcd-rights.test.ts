import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import { commandNames } from '../../src/config/options/commands.js';
import { withRoleCommands } from '../../scripts/docs/etcd-roles.js';
import { etcdRights } from '../../src/adapters/etcd/rights.js';
import { packageFile } from '../../src/util/files/package-root.js';

describe('the roles in etcd', () => {
  it('are up to date in docs/reference/etcd-roles.md', () => {
    const document = readFileSync(packageFile('docs/reference/etcd-roles.md'), 'utf8');
    assert.ok(
      document === withRoleCommands(document),
      'docs/reference/etcd-roles.md is outdated: run `npm run build`, and then `node scripts/update-docs.mjs`',
    );
    assert.throws(() => withRoleCommands('# x'), /etcd-roles:start/);
  });

  it('exist for every command that uses etcd', () => {
    // These commands need no role. Some do not use etcd. The rest run on a database host, with full access to etcd.
    const others = [
      'cluster-config',
      'init',
      'join',
      'token',
      'move-in',
      'move-back',
      'leave',
      'remove',
      'roles',
      'database',
      'renew',
      'certificates',
      'upkeep',
      'hand-over-port',
      'update-setup',
      'join-service',
      'stop-postgres',
      'vip',
      'listen',
      'recover-data',
      'follow',
      'salvage',
      'rejoin',
      'repair-etcd',
      'repair-role',
    ];
    const likeConfig = [
      'member',
      'restart',
      'reload',
      'rebuild',
      'operations',
      'cancel',
      'restore',
      'upgrade',
    ];
    const likeStatus = ['report'];
    const users = commandNames.filter((name) => ![...others, ...likeConfig, ...likeStatus].includes(name));
    assert.deepEqual(Object.keys(etcdRights).sort(), [...users].sort());
  });
});
