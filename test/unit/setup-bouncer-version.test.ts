import assert from 'node:assert/strict';
import { it } from 'node:test';
import { oldBouncerWarning } from '../../src/setup/programs/bouncer-version.js';
import { commandsOf } from '../support/manual.js';

const warningFor = (version: string): Promise<string> =>
  oldBouncerWarning({ run: () => Promise.resolve(`PgBouncer ${version}\nlibevent 2.1.12-stable`) });

it('the installation warns about a PgBouncer before 1.21, and says what fails and where to read on', async () => {
  for (const old of ['1.9.0', '1.18.0', '1.20.1']) {
    assert.match(await warningFor(old), new RegExp(`PgBouncer ${old}\\.[^]*JDBC[^]*docs/connect\\.md`));
  }
  const [documented = ''] = commandsOf('docs/connect.md', 'Upgrade PgBouncer');
  assert.ok((await warningFor('1.18.0')).includes(`${documented}\n`));
  for (const recent of ['1.21.0', '1.24.1', '2.0.0']) assert.equal(await warningFor(recent), '');
});
