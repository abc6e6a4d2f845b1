import assert from 'node:assert/strict';
import { setTimeout } from 'node:timers/promises';
import { it } from 'node:test';
import { copyError } from '../../src/adapters/postgres/data/copy-error.js';
import type { Coordination } from '../../src/domain/cluster/coordination.js';
import { FailedCopy } from '../../src/domain/replication/failed-copy.js';
import { CopyAttempts } from '../../src/member/act/copy-attempts.js';
import { waitForCopy } from '../../src/setup/programs/postgres.js';
import { pg01 } from '../fakes/member-disk.js';
import { useVirtualTime } from '../support/virtual-time.js';
import { uncoded } from '../../src/domain/problems/problem.js';

useVirtualTime({ limit: 8_000_000 });

it('the loss of the primary or of the network does not count as a failure', () => {
  const counts = (reason: string): boolean =>
    copyError(pg01, { status: 1, stdout: '', stderr: `pg_basebackup: error: ${reason}` }) instanceof
    FailedCopy;
  for (const reason of [
    'connection to server at "10.0.0.1", port 5432 failed: No route to host',
    'could not read COPY data: server closed the connection unexpectedly',
    'could not read COPY data: SSL SYSCALL error: EOF detected',
    'could not receive data from WAL stream: No route to host',
    'background process terminated unexpectedly',
    'backup failed: ERROR:  could not write to file "a": No space left on device',
  ])
    assert.ok(!counts(reason), reason);
  for (const reason of [
    'backup failed: ERROR:  could not open file "./ssl/connection.key": Permission denied',
    'backup failed: ERROR:  could not read file "./base/5/9": Input/output error',
    'unexpected termination of replication stream: ERROR:  requested WAL segment 0A has already been removed',
  ])
    assert.ok(counts(reason), reason);
});

it('a bad page is named in whatever language the primary speaks', () => {
  const pageIn = (line: string): string | undefined => {
    const stderr = `10/20 kB (50%), 0/1 tablespace\n${line}\npg_basebackup: error: checksum error occurred\n`;
    const error = copyError(pg01, { status: 1, stdout: '', stderr });
    return error instanceof FailedCopy ? error.badPage : assert.fail(line);
  };
  for (const file of ['./base/5/9.1', './global/1262_vm', '/mnt/fast-1/PG_15_202209061/5/9'])
    for (const line of [
      `WARNING:  checksum verification failed in file "${file}", block 31: calculated A1 but expected 0`,
      `WARNUNG:  01000: Prüfsummenüberprüfung fehlgeschlagen in Datei »${file}«, Block 31: berechnet A1, aber erwartet 0`,
      `ATTENTION:  échec de la vérification de la somme de contrôle dans le fichier « ${file} », bloc 31 : calculé A1, mais attendu 0`,
      `WARNING:  ファイル"${file}"のブロック31でチェックサム検証が失敗しました: 計算されたチェックサムはA1ですが想定は0です`,
      `경고:  "${file}" 파일  체크섬 검사 실패(해당 블럭 31): 계산된 체크섬 A1 (기대값 0)`,
    ])
      assert.equal(pageIn(line), `checksum verification failed in file "${file}", block 31`, line);
  for (const line of [
    'ERROR:  could not read file "./base/5/9": read 512 of 8192',
    'WARNING:  could not verify checksum in file "./base/5/9", block 3: read buffer size 512 and page size 8192 differ',
  ])
    assert.equal(pageIn(line), undefined, line);
});

it('a translated shutdown of the primary does not count as a failure', () => {
  const reason = 'FATAL:  57P01: Verbindung wird abgebrochen';
  assert.ok(!(copyError(pg01, { status: 2, stdout: '', stderr: reason }, reason) instanceof FailedCopy));
});

it('a cause that returns stops the copy, until the member has streamed an hour later', async () => {
  const attempts = new CopyAttempts();
  const stops = (why: string): boolean => attempts.noteCopy(new FailedCopy(why), 'pg02', true) !== undefined;
  attempts.see(3, 'a', false);
  assert.deepEqual(['0A is gone', 'denied', '1B is gone'].map(stops), [false, false, true]);
  attempts.see(undefined, undefined, true);
  await setTimeout(3_600_000);
  attempts.see(3, 'a', false);
  assert.ok(attempts.stopped);
  attempts.see(3, 'a', true);
  assert.equal(attempts.stopped, undefined);
});

it('a join waits through other problems, and ends when the copy has stopped', async () => {
  const problems = [{}, { problem: uncoded('it has died') }, { stoppedCopy: uncoded('base/5/9') }];
  const read = (): Promise<Coordination> =>
    Promise.resolve({ reports: [{ name: 'pg02', ...problems.shift() }] } as unknown as Coordination);
  await assert.rejects(
    waitForCopy({ read }, 'pg02', () => undefined, AbortSignal.timeout(60_000)),
    { code: 'unavailable', message: /base\/5\/9/ },
  );
});

it('a delta restore outlasts a fault that returns, as long as it gets further', async () => {
  const attempts = new CopyAttempts();
  const goesOn: boolean[] = [];
  for (const percent of [10, 60, 60]) {
    attempts.noteProgress('copying the backup', 0);
    attempts.noteProgress('copying the backup', percent);
    goesOn.push(attempts.noteDelta(new Error('no answer')));
    await setTimeout(600_000);
  }
  assert.deepEqual(goesOn, [true, true, false]);
});
