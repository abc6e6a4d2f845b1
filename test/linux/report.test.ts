import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, statSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { describeTransaction } from '../../src/checks/findings/transactions.js';
import { writeArchive } from '../../src/cli/report/archive.js';
import { collect } from '../../src/cli/report/parts.js';
import { redactor, withoutComments, withoutStatements } from '../../src/cli/report/redact.js';
import { Statement } from '../../src/domain/checks/statements.js';

const never = new AbortController().signal;
const redact = redactor(['the-known-one', 'app', '']);

describe('a report hides', () => {
  const transaction = { pid: 7, user: 'u', database: 'd', application: '', address: '', age: 61_000 };
  for (const text of [
    "primary_conninfo = 'user=x password=hunter2 host=a'",
    "primary_conninfo = 'user=x password=''a hunter2'' host=a'",
    "primary_conninfo 'password = hunter2'",
    'standby-conninfo = "sslpassword=hunter2"',
    'host all all 0.0.0.0/0 ldap ldapbindpasswd="a hunter2"',
    'host all all 0.0.0.0/0 radius radiussecrets=hunter2',
    '* = host=a user=b password=hunter2',
    "ALTER ROLE x PASSWORD 'hunter2",
    'alter role x password $$hunter2$$',
    'postgresql://app:hunter2@host/db',
    'https://app:a@hunter2@host/',
    '"app" "SCRAM-SHA-256$4096:hunter2$a:b"',
    "archive_command = 'curl -u me:hunter2 -T %p'",
    "restore_command 'fetch hunter2 %f'",
    '"archive_command" = "push hunter2"',
    'LOG:  parameter "archive_command" changed to "push hunter2"',
    'LOG:  parameter "myapp.api_password" changed to "hunter2"',
    'DETAIL:  The failed archive command was: push hunter2',
    'AWS_SECRET_ACCESS_KEY=hunter2 wal-g',
    'COMMAND=/usr/bin/pgcm join pg01 --token hunter2',
    '-----BEGIN EC PRIVATE KEY-----\nhunter2\n-----END EC PRIVATE KEY-----',
    'PID 7 (psql) has it. QUERY: "SELECT hunter2"',
    describeTransaction({
      ...transaction,
      state: 'idle in transaction',
      query: new Statement("SELECT 'hunter2'"),
    }),
  ]) {
    it(text.split('\n')[0] ?? '', () => assert.doesNotMatch(redact(text), /hunter2/));
  }

  it('the secrets of this host, wherever they are', () => {
    assert.equal(redact('a the-known-one, the-known-one'), 'a [hidden], [hidden]');
  });

  it('comments in configuration files', () => {
    const config = "# old: hunter2\n; hunter2\nport = 1   # was hunter2\n\nprefix = '%m # '\n";
    assert.equal(withoutComments(config), "port = 1\nprefix = '%m # '\n");
  });

  it('nothing in ordinary lines', () => {
    for (const text of [
      'FATAL:  password authentication failed for user "app"',
      'probe-password-file = "/etc/pgcm/proxy-password"',
      'password_encryption = scram-sha-256',
      'etcd (https://10.0.0.1:2379): no answer',
      'pgcm could not disable restore_command on pg02',
    ])
      assert.equal(redact(text), text);
  });
});

describe("PostgreSQL's log in a report", () => {
  const log = (...lines: readonly string[]): string =>
    lines.map((line) => (line.startsWith('\t') ? line : `2026-01-01 00:00:00 UTC [7] ${line}`)).join('\n');

  it('keeps what the server says about itself', () => {
    const text = log(
      'LOG:  database system is ready to accept connections',
      'FATAL:  could not open file "pg_wal/1": No such file or directory',
      'DETAIL:  It is gone.',
    );
    assert.equal(withoutStatements(text), text);
  });

  it('has no statements and no values', () => {
    const text = log(
      'ERROR:  invalid input syntax for type integer: "private"',
      'DETAIL:  Key (email)=(private) already exists.',
      'CONTEXT:  COPY t, line 1: private',
      'STATEMENT:  SELECT private',
      'STATEMENT:  SELECT private\r',
      'LOG:  statement: SELECT 1\r, private',
      '\tFROM private LOG:  private',
      'LOG:  duration: 1.0 ms  statement: SELECT private',
      'LOG:  execute S_1: SELECT private',
      'DETAIL:  parameters: $1 = private',
      'LOG:  server process (PID 9) was terminated by signal 9: Killed',
      'DETAIL:  Failed process was running: SELECT private',
      'ANWEISUNG:  SELECT private',
    );
    const kept = withoutStatements(text);
    assert.doesNotMatch(kept, /private/);
    assert.match(
      kept,
      /invalid input syntax for type integer[^]*duration: 1\.0 ms[^]*terminated by signal 9/,
    );
  });
});

describe('the parts of a report', () => {
  it('are redacted so that JSON stays valid, and one that fails stops no other', async () => {
    const json = JSON.stringify({ msg: 'with password=hunter2', password: 'hunter2', next: 'stays' });
    const { files, missing } = await collect(
      [
        { name: 'a.json', read: () => Promise.resolve(json) },
        { name: 'b.log', read: () => Promise.resolve(`pgcm[1]: ${json}\nplain \x1b token=hunter2\n`) },
        { name: 'c.txt', read: () => Promise.reject(new Error('the-known-one\nwas refused')) },
        { name: 'd.txt', read: () => Promise.resolve(undefined) },
      ],
      redact,
      never,
    );
    const clean = { msg: 'with password=[hidden]', password: '[hidden]', next: 'stays' };
    assert.deepEqual([...files.keys()], ['a.json', 'b.log']);
    assert.deepEqual(JSON.parse(files.get('a.json') ?? ''), clean);
    assert.equal(files.get('b.log'), `pgcm[1]: ${JSON.stringify(clean)}\nplain \\u001b token=[hidden]\n`);
    assert.deepEqual(missing, ['c.txt: [hidden] was refused']);
  });
});

describe('the archive of a report', () => {
  const folder = mkdtempSync(join(tmpdir(), 'pgcm-archive-'));
  const files = new Map([['logs/a.log', 'ä\n']]);
  after(() => rmSync(folder, { recursive: true }));

  it('is private, and never replaces a file or follows a link', async () => {
    const [target, link] = [join(folder, 'r.tar.gz'), join(folder, 'link')];
    await writeArchive(target, 'r', files, never);
    assert.equal(execFileSync('tar', ['-xzOf', target, 'r/logs/a.log'], { encoding: 'utf8' }), 'ä\n');
    assert.equal(statSync(target).mode & 0o777, 0o600);
    const before = readFileSync(target);
    symlinkSync(join(folder, 'elsewhere'), link);
    for (const path of [target, link])
      await assert.rejects(
        writeArchive(path, 'other', files, never),
        /could not write .*exists.*pgcm report PATH/,
      );
    assert.deepEqual(readFileSync(target), before);
  });
});
