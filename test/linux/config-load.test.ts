import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { tmpdir } from 'node:os';
import { describe, it } from 'node:test';
import type { OptionName } from '../../src/config/options.js';
import { pgbouncerSockets } from '../../src/config/relations.js';
import { Interrupted } from '../../src/util/tasks/interrupt.js';
import { load, problemsOf, temporaryFile } from '../support/config.js';
import { selfSigned } from '../support/self-signed.js';

const { cert: CERTIFICATE, key: KEY } = selfSigned('test');

describe('the sources of an option', () => {
  it('a flag overrides the environment, the environment overrides the file, and the file overrides the default', async () => {
    const toml = 'etcd-timeout = "1s"\nlock-timeout = "1s"\npause-timeout = "1s"';
    const env = { PGCM_LOCK_TIMEOUT: '2s', PGCM_PAUSE_TIMEOUT: '2s' };
    const { config, origins } = await load({ toml, env, flags: { 'pause-timeout': '3s' } });
    assert.deepEqual(
      [
        config['health-check-timeout'].span,
        config['etcd-timeout'].span,
        config['lock-timeout'].span,
        config['pause-timeout'].span,
      ],
      [2_000, 1_000, 2_000, 3_000],
    );
    assert.deepEqual(
      (['health-check-timeout', 'etcd-timeout', 'lock-timeout', 'pause-timeout'] as const).map((name) =>
        origins.get(name),
      ),
      [undefined, 'file', 'environment', 'flag'],
    );
  });

  it('the flag --config-file overrides PGCM_CONFIG_FILE', async () => {
    const one = temporaryFile('etcd-timeout = "1s"');
    const two = temporaryFile('etcd-timeout = "2s"');
    const env = { PGCM_CONFIG_FILE: one };
    assert.equal((await load({ env })).config['etcd-timeout'].span, 1_000);
    const { config, file } = await load({ env, flags: { 'config-file': two } });
    assert.equal(config['etcd-timeout'].span, 2_000);
    assert.equal(file?.path, two);
  });

  it('a repeated flag uses its last value, but a repeated list flag collects all values', async () => {
    const { config } = await load({
      flags: { 'etcd-timeout': ['1s', '2s'], 'failover-api-endpoints': ['a:1', 'b:2,c:3'] },
    });
    assert.equal(config['etcd-timeout'].span, 2_000);
    assert.deepEqual(config['failover-api-endpoints'], ['a:1', 'b:2', 'c:3']);
  });

  it('an empty environment variable counts as not set', async () => {
    const { config } = await load({ env: { PGCM_ETCD_TIMEOUT: '', PGCM_PGBOUNCER_USER: '' } });
    assert.deepEqual([config['etcd-timeout'].span, config['pgbouncer-user']], [3_000, 'pgbouncer']);
  });

  it('promote-timeout defaults to pause-expiry, unless pause-expiry is 0', async () => {
    const promote = async (flags: Record<string, string>): Promise<number> =>
      (await load({ flags })).config['promote-timeout'].span;
    assert.equal(await promote({}), 25_000);
    assert.equal(await promote({ 'pause-expiry': '40s' }), 40_000);
    assert.equal(await promote({ 'pause-expiry': '40s', 'promote-timeout': '7s' }), 7_000);
    assert.equal(await promote({ 'pause-expiry': '0', 'allow-endless-pause': 'true' }), 25_000);
  });
});

describe('mistakes in the configuration', () => {
  it('are reported all at once, each with its location', async () => {
    const problems = await problemsOf({
      command: 'proxy',
      problems: ['--etcd-tiemout: no such option'],
      flags: { 'etcd-timeout': '5', 'lock-timeout': '1s' },
      env: { PGCM_PGBOUNCER_TIMEOUT: 'x', PGCM_PAUSE_EXPIREY: '1s' },
      toml: '# c\n\netcd-get-timeout = 7\n"etcd-namspace" = "x"\npgbouncer-port = [1, 99999]\n[etcd]\ntimeout = "1s"\n',
    });
    assert.deepEqual(problems, [
      '--etcd-tiemout: no such option',
      '--lock-timeout: the command proxy does not have this option; these commands have it: failover, cleanup',
      'PGCM_PAUSE_EXPIREY: pgcm has no such option, did you mean PGCM_PAUSE_EXPIRY?',
      'FILE:4: etcd-namspace: no such option, did you mean etcd-namespace?',
      'FILE:6: etcd: no such option (write options at the top level: etcd-namespace = ...)',
      'FILE:3: etcd-get-timeout: 7 has no unit, did you mean "7s"?',
      'FILE:5: pgbouncer-port: 99999 is not between 1 and 65535',
      'PGCM_PGBOUNCER_TIMEOUT: "x" is not a duration: write it like 500ms, 3s or 1m30s',
      '--etcd-timeout: "5" is not a duration: the unit is missing, did you mean 5s?',
    ]);
  });

  it('are reported even if another source overrides the wrong value', async () => {
    const problems = await problemsOf({ toml: 'etcd-timeout = "x"', flags: { 'etcd-timeout': '1s' } });
    assert.equal(problems.length, 1);
  });

  it('an unreadable or malformed file is reported together with the other mistakes', async () => {
    const at = async (path: string): Promise<readonly string[]> =>
      await problemsOf({ flags: { 'config-file': path, 'etcd-timeout': '5' } });
    const other = '--etcd-timeout: "5" is not a duration: the unit is missing, did you mean 5s?';
    assert.deepEqual(await at('/nonexistent/pgcm.toml'), [
      'config-file /nonexistent/pgcm.toml: cannot be read: no such file or directory',
      other,
    ]);
    assert.deepEqual(await at('/etc'), ['config-file /etc: cannot be read: this is a directory', other]);
    assert.deepEqual(await at('/dev/zero'), [
      'config-file /dev/zero: cannot be read: this is not a regular file',
      other,
    ]);
    assert.deepEqual(await at(temporaryFile(Uint8Array.of(0x61, 0xff))), [
      'config-file FILE: is not UTF-8 text: line 1 has a character in another encoding, such as Latin-1. Save the file as UTF-8',
      other,
    ]);
    assert.match(
      (await at(temporaryFile('a = 1\n  b = [1,,]\n')))[0] ?? '',
      /^config-file FILE:2:\d+: not valid TOML: /,
    );
    assert.match(
      (await at(temporaryFile('a = 1\na = 2\n')))[0] ?? '',
      /^config-file FILE:2:1: not valid TOML: .*redefine/,
    );
    assert.deepEqual(await problemsOf({ flags: { 'config-file': '/dev/null' } }), []);
  });

  it('a named pipe is rejected as the configuration file, because pgcm could wait forever for a writer', async () => {
    const pipe = join(tmpdir(), `pgcm-pipe-${process.pid}`);
    execFileSync('mkfifo', [pipe]);
    try {
      const problems = await problemsOf({ flags: { 'config-file': pipe } });
      assert.deepEqual(problems, [`config-file ${pipe}: cannot be read: this is not a regular file`]);
    } finally {
      rmSync(pipe);
    }
  });

  it('are reported without showing a password', async () => {
    const problems = [
      ...(await problemsOf({ toml: 'pgbouncer-pasword = "hunter2"' })),
      ...(await problemsOf({ toml: 'pgbouncer-password = "hunter2\n' })),
      ...(await problemsOf({ toml: 'pgbouncer-password = ["hunter2"]' })),
      ...(await problemsOf({ toml: 'pgbouncer-password = { a = "hunter2" }' })),
      ...(await problemsOf({ env: { PGCM_PGBOUNCER_PASSWRD: 'hunter2' } })),
      ...(await problemsOf({ flags: { 'pgbouncer-password': 'hunter2\n' } })),
      ...(await problemsOf({ flags: { 'etcd-endpoints': 'http://root:hunter2@etcd:2379' } })),
    ];
    assert.equal(problems.length, 7);
    assert.doesNotMatch(problems.join('\n'), /hunter/);
  });

  it('an unknown PGCM_ variable is an error if it looks like a misspelled option, and a warning otherwise', async () => {
    const { warnings } = await load({ env: { PGCM_PLAYGROUND_DIR: '/x', OTHER: 'x' } });
    assert.deepEqual(warnings, ['PGCM_PLAYGROUND_DIR: pgcm has no such option; this variable has no effect']);
    assert.equal((await problemsOf({ env: { PGCM_ETCD_ENDPOINT: 'x' } })).length, 1);
  });

  it('a command accepts options of other commands in the file and in the environment', async () => {
    const given = {
      toml: 'bind-address = "127.0.0.1:1"\nlock-timeout = "1s"',
      env: { PGCM_PAUSE_TIMEOUT: '1s' },
    };
    for (const command of ['supervise', 'proxy', 'failover'] as const) {
      assert.deepEqual(await problemsOf({ ...given, command }), []);
    }
  });

  it('setting config-file inside a configuration file is an error', async () => {
    assert.deepEqual(await problemsOf({ toml: 'config-file = "/other"' }), [
      'FILE:1: config-file: a configuration file cannot name another configuration file',
    ]);
    assert.deepEqual(await problemsOf({ toml: 'config-file = ""' }), []);
  });
});

describe('relations between options', () => {
  const cases: readonly (readonly [Record<string, string>, string | undefined])[] = [
    [{ 'pause-timeout': '1s', 'pause-expiry': '1s' }, undefined],
    [{ 'pause-timeout': '2s', 'pause-expiry': '1s' }, 'pause-timeout (2s) is longer than pause-expiry (1s)'],
    [{ 'pause-expiry': '0' }, 'pause-expiry is 0'],
    [{ 'pause-expiry': '0', 'allow-endless-pause': 'true' }, undefined],
    [{ 'pgbouncer-port': '1,2' }, undefined],
    [{ 'pgbouncer-socket-dir': '/a /b' }, undefined],
    [{ 'pgbouncer-port': '1,2', 'pgbouncer-socket-dir': '/a,/b' }, undefined],
    [
      { 'pgbouncer-port': '1,2,3', 'pgbouncer-socket-dir': '/a,/b' },
      'has 2 directories and pgbouncer-port has 3 ports',
    ],
    [{ 'pgbouncer-port': '1,1' }, 'contain /var/run/postgresql:1 twice'],
    [{ 'etcd-tls-cert': '/c', 'etcd-endpoints': 'https://a' }, 'etcd-tls-cert needs etcd-tls-key'],
    [{ 'etcd-tls-key': '/c', 'etcd-endpoints': 'https://a' }, 'etcd-tls-key needs etcd-tls-cert'],
    [{ 'etcd-tls-ca': '/c', 'etcd-endpoints': 'https://a' }, undefined],
    [{ 'etcd-tls-ca': '/c' }, 'etcd-tls-* is set, but has no effect for http://127.0.0.1:2379'],
    [{ 'etcd-endpoints': 'https://a,http://b' }, 'etcd-endpoints mixes'],
    [{ 'postgres-tls': 'verify-full' }, 'postgres-tls is verify-full, which needs postgres-tls-ca'],
    [{ 'postgres-tls': 'require', 'postgres-tls-ca': '/c' }, 'has no effect with postgres-tls = require'],
    [{ 'postgres-tls': 'verify-ca', 'postgres-tls-ca': '/c' }, undefined],
    [{ 'cluster-manager': 'patroni' }, 'cluster-manager is patroni, which needs patroni-urls'],
    [{ 'cluster-manager': 'patroni', 'patroni-urls': 'http://a:8008' }, undefined],
    [{ 'patroni-tls-ca': '/c', 'patroni-urls': 'http://a:8008' }, 'has no effect for http://a:8008'],
    [{ 'patroni-tls-cert': '/c' }, 'patroni-tls-cert needs patroni-tls-key'],
    [{ 'route-allow': '10.0.0.0/33' }, 'nor a network such as 10.0.0.0/24'],
    [{ 'api-tls-ca': '/c', 'api-tls-key': '/k' }, 'api-tls-* needs all three options: also set api-tls-cert'],
    [
      { 'etcd-password': 'a', 'etcd-password-file': '/b' },
      'etcd-password and etcd-password-file are both set',
    ],
  ];
  for (const [flags, expected] of cases) {
    it(`${Object.entries(flags)
      .map((pair) => pair.join(' '))
      .join(
        ', ',
      )}: ${expected === undefined ? 'is accepted' : `is reported with "${expected}"`}`, async () => {
      const problems = await problemsOf({ flags });
      assert.equal(
        problems.length,
        expected === undefined ? 0 : 1,
        `the number of problems is wrong: ${problems.join('; ')}`,
      );
      assert.ok(
        problems[0] === undefined || problems[0].includes(expected ?? ''),
        `unexpected error message: ${problems[0]}`,
      );
    });
  }

  it('are not checked if one of the options is invalid', async () => {
    assert.equal((await problemsOf({ flags: { 'pause-timeout': '30s', 'pause-expiry': '5' } })).length, 1);
  });

  it('are not checked for options that the command does not use', async () => {
    const toml = 'pause-timeout = "30s"\npause-expiry = "10s"';
    assert.deepEqual(await problemsOf({ toml, command: 'proxy' }), []);
    assert.equal((await problemsOf({ toml, command: 'failover' })).length, 1);
  });

  it('etcd-user requires a password, except in show-config', async () => {
    assert.deepEqual(await problemsOf({ flags: { 'etcd-user': 'root' }, command: 'proxy' }), [
      'etcd-user needs etcd-password or etcd-password-file',
    ]);
    assert.deepEqual(await problemsOf({ flags: { 'etcd-user': 'root' } }), []);
  });

  it('a password in a flag causes a warning, but the join token does not', async () => {
    assert.match((await load({ flags: { 'pgbouncer-password': 'x' } })).warnings.join(), /process list/);
    assert.deepEqual((await load({ command: 'join', flags: { token: 'x' } })).warnings, []);
  });

  it('risky or ineffective settings cause a warning', async () => {
    const warned = async (flags: Record<string, string>): Promise<string> =>
      (await load({ flags })).warnings.join('\n');
    assert.match(
      await warned({ 'promote-timeout': '30s' }),
      /promote-timeout \(30s\) is longer than pause-expiry/,
    );
    assert.match(await warned({ 'etcd-password-file': '/x' }), /etcd-password-file needs etcd-user/);
    assert.match(await warned({ 'probe-password': 'x' }), /probe-password needs probe-user/);
    assert.match(await warned({ 'postgres-master-crm-xpath': '//x' }), /has no effect/);
    assert.match(
      await warned({ 'pgbouncer-password': 'x' }),
      /--pgbouncer-password: every user of this machine/,
    );
    const user = { 'etcd-user': 'pgcm', 'etcd-password': 'x' };
    assert.match(
      await warned({ ...user, 'etcd-endpoints': 'http://127.0.0.1:2379,http://etcd2:2379/' }),
      /in clear text to http:\/\/etcd2:2379\/: use https/,
    );
    for (const endpoint of ['http://localhost:2379/', 'https://etcd2:2379']) {
      assert.doesNotMatch(await warned({ ...user, 'etcd-endpoints': endpoint }), /clear text/);
    }
    const login = { 'patroni-user': 'pgcm', 'patroni-password': 'x' };
    assert.match(
      await warned({ ...login, 'patroni-urls': 'http://pg01:8008,https://pg02:8008' }),
      /patroni-user: the password is sent in clear text to http:\/\/pg01:8008\/?: use https/,
    );
    assert.doesNotMatch(await warned({ ...login, 'patroni-urls': 'https://pg02:8008' }), /clear text/);
    assert.equal(await warned({}), '');
  });

  it('PgBouncer socket folders and ports are paired by position; a single value applies to every PgBouncer', () => {
    const pair = (dirs: string[], ports: number[]): unknown =>
      pgbouncerSockets({ 'pgbouncer-socket-dir': dirs, 'pgbouncer-port': ports });
    assert.deepEqual(pair(['/a'], [1, 2]), [
      { dir: '/a', port: 1 },
      { dir: '/a', port: 2 },
    ]);
    assert.deepEqual(pair(['/a', '/b'], [1]), [
      { dir: '/a', port: 1 },
      { dir: '/b', port: 1 },
    ]);
    assert.deepEqual(pair(['/a', '/b'], [1, 2]), [
      { dir: '/a', port: 1 },
      { dir: '/b', port: 2 },
    ]);
    assert.equal(pair(['/a', '/b'], [1, 2, 3]), undefined);
  });
});

describe('password files and TLS files', () => {
  const password = (content: string, mode?: number): string => temporaryFile(content, mode);

  it('the password is read from the first line of the file', async () => {
    const flags = { 'pgbouncer-password-file': password('sésame  \r\nmore\n') };
    const { config, warnings } = await load({ command: 'proxy', flags });
    assert.equal(config['pgbouncer-password'], 'sésame  ');
    assert.match(
      warnings.join('\n'),
      /^pgbouncer-password-file: \S+: its first line ends with a blank[^\n]*$/,
    );
  });

  it('are not read by show-config, or by a command that does not use them', async () => {
    const flags = { 'pgbouncer-password-file': '/nonexistent' };
    assert.equal((await load({ flags })).config['pgbouncer-password'], '');
    assert.deepEqual(
      await problemsOf({ toml: 'pgbouncer-password-file = "/nonexistent"', command: 'failover' }),
      [],
    );
  });

  it('the environment overrides the TOML file, even if one sets a password and the other sets a password file', async () => {
    const file = password('from-file');
    const { config } = await load({
      command: 'proxy',
      toml: 'pgbouncer-password = "from-toml"',
      env: { PGCM_PGBOUNCER_PASSWORD_FILE: file },
    });
    assert.equal(config['pgbouncer-password'], 'from-file');
    const other = await load({
      command: 'proxy',
      toml: `pgbouncer-password-file = ${JSON.stringify(file)}`,
      env: { PGCM_PGBOUNCER_PASSWORD: 'from-env' },
    });
    assert.equal(other.config['pgbouncer-password'], 'from-env');
  });

  it('a missing, empty or non-PEM file is reported together with the other mistakes', async () => {
    const problems = await problemsOf({
      command: 'supervise',
      flags: {
        'postgres-password-file': '/nonexistent',
        'pgbouncer-password-file': password('\nsecond'),
        'api-tls-ca': temporaryFile(CERTIFICATE),
        'api-tls-cert': temporaryFile(KEY),
        'api-tls-key': temporaryFile(CERTIFICATE),
        'api-operators': '*',
        'etcd-timeout': '5',
      },
    });
    assert.deepEqual(problems, [
      '--etcd-timeout: "5" is not a duration: the unit is missing, did you mean 5s?',
      'pgbouncer-password-file: FILE: its first line is empty',
      'api-tls-cert: FILE: does not contain a certificate in PEM format',
      'api-tls-key: FILE: does not contain a private key in PEM format',
      'postgres-password-file: /nonexistent: cannot be read: no such file or directory',
    ]);
  });

  it('are accepted if their content is right', async () => {
    const flags = {
      'api-tls-ca': temporaryFile(`text before\n${CERTIFICATE}`),
      'api-tls-cert': temporaryFile(CERTIFICATE),
      'api-tls-key': temporaryFile(KEY),
      'api-operators': '*',
    };
    assert.deepEqual(await problemsOf({ command: 'supervise', flags }), []);
  });

  it('cause a warning if every user can read the password', async () => {
    const file = password('x', 0o644);
    const { warnings } = await load({ command: 'proxy', flags: { 'pgbouncer-password-file': file } });
    assert.deepEqual(warnings, [
      `pgbouncer-password-file: every user of this machine can read ${file}. Run: chmod o-r ${file}`,
    ]);
  });

  it('cause a warning if a private key is world-readable, or if a password is in a world-readable config file', async () => {
    const key = temporaryFile(KEY, 0o644);
    const certificate = temporaryFile(CERTIFICATE, 0o644);
    const toml = (secrets: string): string =>
      temporaryFile(`etcd-tls-cert = "${certificate}"\netcd-tls-key = "${key}"\n` + secrets, 0o644);
    const endpoints = 'etcd-endpoints = "https://etcd1"\n';
    const harmless = toml(`${endpoints}pgbouncer-password = ""\n`);
    const warned = async (file: string): Promise<readonly string[]> =>
      (await load({ command: 'proxy', flags: { 'config-file': file } })).warnings;
    const ofKey = `etcd-tls-key: every user of this machine can read ${key}. Run: chmod o-r ${key}`;
    assert.deepEqual(await warned(harmless), [ofKey]);
    const harmful = toml(`${endpoints}pgbouncer-password = "x"\n`);
    const ofFile = `pgbouncer-password: every user of this machine can read ${harmful}. Run: chmod o-r ${harmful}`;
    assert.deepEqual(await warned(harmful), [ofFile, ofKey]);
  });
});

describe('access control for the failover API', () => {
  const supervise = (flags: Partial<Record<OptionName, string>>): Promise<readonly string[]> =>
    problemsOf({ command: 'supervise', flags });
  const tls = {
    'api-tls-ca': temporaryFile(CERTIFICATE),
    'api-tls-cert': temporaryFile(CERTIFICATE),
    'api-tls-key': temporaryFile(KEY),
  };

  it('must be configured if supervise listens on an address that other hosts can reach', async () => {
    for (const address of [
      ':8080',
      '0.0.0.0:8080',
      '10.0.0.1:8080',
      '[::]:8080',
      'localhost.example.com:1',
    ]) {
      const [problem = '', ...others] = await supervise({ 'bind-address': address });
      assert.deepEqual(others, []);
      for (const line of [
        'api-token-file = "',
        'api-tls-ca = "',
        'api-operators = ["',
        'api-insecure = true',
      ]) {
        assert.ok(
          problem.includes(`\n    ${line}`),
          `the error for the address ${address} must suggest ${line}, but it says: ${problem}`,
        );
      }
    }
    for (const address of ['127.0.0.1:8080', 'localhost:8080', '[::1]:8080']) {
      assert.deepEqual(await supervise({ 'bind-address': address }), []);
    }
    assert.deepEqual(await supervise({ 'api-insecure': 'true' }), []);
    assert.deepEqual(await supervise({ 'api-token': 'x'.repeat(16) }), []);
    assert.deepEqual(await supervise({ 'api-token-file': temporaryFile('x'.repeat(16)) }), []);
    assert.deepEqual(await supervise({ ...tls, 'api-operators': 'dba01' }), []);
    // pgcm failover and show-config need no access control settings.
    assert.deepEqual(await problemsOf({ command: 'failover' }), []);
    assert.deepEqual(await problemsOf({}), []);
  });

  it('requires api-operators if certificates are set, and requires certificates if api-readers is set', async () => {
    assert.match((await supervise(tls)).join(), /^api-operators is empty.*api-operators = \["\*"\]$/);
    assert.match((await supervise({ 'api-readers': 'x', 'api-insecure': 'true' })).join(), /need api-tls-ca/);
  });

  it('refuses a token that is too short or contains non-ASCII characters', async () => {
    const short = /has only 15 characters: use at least 16/;
    assert.match((await supervise({ 'api-token': 'x'.repeat(15) })).join(), short);
    assert.match((await supervise({ 'api-token-file': temporaryFile('x'.repeat(15)) })).join(), short);
    assert.match((await supervise({ 'api-token': `${'x'.repeat(16)} ä` })).join(), /beyond ASCII/);
  });
});

describe('loading the configuration', () => {
  it('ends when it is interrupted', async () => {
    const reason = new Interrupted('SIGINT');
    const signal = AbortSignal.abort(reason);
    await assert.rejects(load({ toml: '', signal }), reason);
  });

  it('hashes the settings, ignoring passwords, comments and line order', async () => {
    const hash = async (toml: string): Promise<string | undefined> => (await load({ toml })).file?.hash;
    const one = await hash('etcd-timeout = "1s"\nlock-timeout = "1s"\npgbouncer-password = "a"');
    assert.match(one ?? '', /^[0-9a-f]{16}$/);
    assert.equal(
      await hash('# c\nlock-timeout = "1s"\npgbouncer-password = "b"\netcd-timeout = "1s"\n'),
      one,
    );
    assert.notEqual(await hash('etcd-timeout = "1s"\nlock-timeout = "2s"'), one);
  });
});
