import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { newSecrets } from '../../src/domain/operations/spec-secrets.js';
import { EMPTY_SPEC, withMember } from '../../src/domain/operations/spec.js';

describe('secrets in the values of pgcm config', () => {
  it('are named once, when they are new', () => {
    for (const [name, value] of [
      ['archive_command', 'AWS_SECRET_ACCESS_KEY=abc wal-g wal-push %p'],
      ['archive_command', 'curl -T %p https://me:abc@store/%f'],
      ['restore_command', "fetch --password 'abc' %f"],
      ['app.dsn', 'host=a password = abc'],
      ['app.jwt_secret', 'abc'],
    ] as const) {
      const settings = { [name]: value };
      const spec = { ...EMPTY_SPEC, settings };
      assert.deepEqual(newSecrets(EMPTY_SPEC, spec), [name]);
      assert.deepEqual(newSecrets(EMPTY_SPEC, withMember(EMPTY_SPEC, 'pg01', { settings })), [name]);
      assert.deepEqual(newSecrets(spec, { ...spec, settings: { ...settings, work_mem: '8MB' } }), []);
    }
  });

  it('are found in rules', () => {
    for (const method of ['ldap ldapbindpasswd="abc"', 'radius radiussecrets=abc']) {
      const hba = [`hostssl all +staff all ${method}`];
      assert.deepEqual(newSecrets(EMPTY_SPEC, { ...EMPTY_SPEC, hba }), ['a rule for pg_hba.conf']);
    }
  });

  it('are not suspected in ordinary values', () => {
    const settings = {
      password_encryption: 'scram-sha-256',
      ssl_key_file: '/etc/ssl/server.key',
      archive_command: 'PGPASSWORD=$(cat /etc/pw) push --ssh-key=/etc/id https://store:8443/%f',
      'app.secret': '',
    };
    assert.deepEqual(
      newSecrets(EMPTY_SPEC, { ...EMPTY_SPEC, settings, hba: ['host all all all password'] }),
      [],
    );
  });
});
