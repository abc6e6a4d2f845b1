import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { beforeClients, piecesOf } from '../../src/adapters/postgres/output/log-pieces.js';
import { withoutStatements } from '../../src/adapters/postgres/output/redaction.js';
import { lastDeath, lastError, workerErrors } from '../../src/adapters/postgres/process/log-reasons.js';

const server = (message: string, pid = 10): string => `2030-01-31 03:00:00.000 UTC [${pid}] ${message}\n`;
const client = (message: string, { user = 'shop', db = 'shop', app = 'web' } = {}): string =>
  server(`user=${user},db=${db},app=${app} ${message.replaceAll('\n', '\n\t')}`, 20);

const READY = server('LOG:  database system is ready to accept connections, and has been for a while');
const KILLED = 'server process (PID 30) was terminated by signal 9: Killed';
const BAD_PACKET = 'FATAL:  invalid startup packet layout: expected terminator as last byte';

/** The ways in which a client can put `line` into the log. */
function forgeries(line: string): readonly string[] {
  const refused = 'FATAL:  no pg_hba.conf entry';
  return [
    client('ERROR:  division by zero', { app: line }),
    client(refused, { user: `\n${line}\n` }),
    client(refused, { db: `\n${line}\n` }),
    client(refused, { user: 'a,db=b,app=c LOG:  x', db: `\n${line}\n` }),
    client(refused, { user: `a,db=b,app=c LOG:  x\n${line}`.slice(0, 63) }),
    client(`ERROR:  x\n${line}`),
    client(BAD_PACKET, {
      user: `a,db=b,app=c LOG:  ${'x'.repeat(500)}\n${server(line)}${server('user=a')}`.trim(),
      app: '[unknown]',
    }),
  ];
}

describe("a client's names in PostgreSQL's log", () => {
  it('cannot pass for the reason of a death, also if the log is read from their middle', () => {
    for (const forged of [
      ...forgeries('PANIC:  forged'),
      ...forgeries('LOG:  x (PID 1) was terminated by'),
    ]) {
      for (const log of [READY + forged, ...Array.from(forged, (_, at) => forged.slice(at) + forged)])
        assert.equal(lastDeath(log), undefined, log);
      if (!forged.includes(BAD_PACKET))
        assert.equal(lastDeath(READY + forged + server(`LOG:  ${KILLED}`)), KILLED, forged);
    }
  });

  it('cannot pass for the error of a start, or of a worker', () => {
    for (const forged of forgeries('FATAL:  forged'))
      assert.doesNotMatch(lastError(READY + forged), /forged/, forged);
    const ended = server(
      'LOG:  background worker "logical replication worker" (PID 77) exited with exit code 1',
    );
    for (const forged of [...forgeries('[77] ERROR:  forged'), client('ERROR:  forged', { app: '77' })])
      assert.deepEqual(workerErrors(READY + forged + ended), [], forged);
  });

  it('do not count as a port in use, which would stop the server', () => {
    const inUse = 'LOG:  could not bind x: Address already in use';
    const listening = server('LOG:  listening on Unix socket "/run/postgresql/.s.PGSQL.5432"');
    assert.match(beforeClients(server(inUse) + listening), /in use/);
    for (const forged of forgeries(inUse)) assert.doesNotMatch(beforeClients(forged), /in use/);
    assert.doesNotMatch(
      beforeClients(listening + server(`FATAL:  role "${inUse}" does not exist`)),
      /in use/,
    );
  });

  it('do not get a statement or a value into a report', () => {
    for (const names of [
      { app: 'LOG:  ' },
      { app: 'x FATAL:  ' },
      { user: 'LOG:  ' },
      { db: '\nLOG:  ' },
      { user: '\n\n' },
      {},
    ]) {
      const error = [
        'ERROR:  duplicate key "SECRET"',
        'DETAIL:  Key (a)=(SECRET)',
        'STATEMENT:  INSERT SECRET\nSECRET',
      ];
      const log = READY + error.map((line) => client(line, names)).join('') + server(`LOG:  ${KILLED}`);
      assert.doesNotMatch(withoutStatements(log), /SECRET/, log);
      assert.ok(withoutStatements(log).includes(KILLED));
    }
    const quoting = client('ERROR:  bad: "NOTE: x"') + client('DETAIL:  SECRET');
    assert.doesNotMatch(withoutStatements(READY + quoting), /SECRET/);
  });

  it('leave ordinary lines as they are', () => {
    const lines = [
      READY,
      client('LOG:  done', { user: 'a', db: 'b' }),
      server('LOG:  x'),
      client('PANIC:  disk full'),
      server('FATAL:  no: FATAL:  user'),
    ];
    assert.deepEqual(
      piecesOf(lines.join('')).map(({ text, writer }) => [`${text}\n`, writer]),
      lines.map((line) => [line, line.includes('user=') ? 'client' : 'server']),
    );
    assert.equal(lastDeath(lines.join('')), 'PANIC:  disk full');
    assert.equal(withoutStatements(lines.join('')), lines.join(''));
  });
});
