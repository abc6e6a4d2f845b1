import assert from 'node:assert/strict';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import { configureFirst, type OldRules } from '../../src/operations/restore/first-rules.js';
import { configuredValue } from '../../src/adapters/postgres/process/start-settings.js';
import type { Member } from './server-member.js';
import { Members } from './server-members.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();
const never = new AbortController().signal;

const RECORDED = { 'pg_hba.conf': 'host shop shop all md5\n', 'pg_ident.conf': 'staff anna shop\n' };

describe('the access rules of restored data', () => {
  let members: Members;
  let member: Member;
  before(async () => {
    members = await Members.prepare();
  });
  after(() => members.remove());
  beforeEach(async () => {
    ({ member } = await members.add('pg01'));
  });
  afterEach(() => members.removeAll());

  const inData = (name: string): string => join(member.options.dataDirectory, name);
  const configure = async (old: OldRules): Promise<string> =>
    (await configureFirst(member.options, member.options.dataDirectory, old, never)).join('\n');
  const inUse = async (setting = 'hba_file'): Promise<string> =>
    readFileSync((await configuredValue(member.options, setting, never)) ?? '', 'utf8');

  it("are the backup's if the repository has no record", async () => {
    writeFileSync(inData('pg_hba.conf'), 'host old old all md5\n');
    assert.match(await configure('backup'), /as old as the backup/);
    assert.equal(await inUse(), 'host old old all md5\n');
  });

  const flaws = {
    'has no postgresql.conf': () => rmSync(inData('postgresql.conf')),
    'has no pg_hba.conf': () => rmSync(inData('pg_hba.conf')),
    'lacks a list of names': () =>
      writeFileSync(inData('pg_hba.conf'), 'host all @gone all reject\nhost all all all md5\n'),
    'names other files in an included one': () => {
      writeFileSync(
        inData('site.conf'),
        `hba_file = '${member.folder}/hba'\nident_file = '${member.folder}/ident'\n`,
      );
      member.configure(`include 'site.conf'`);
    },
  };
  for (const [flaw, make] of Object.entries(flaws)) {
    it(`admit no client if there is no record, and the backup ${flaw}`, async () => {
      make();
      assert.match(await configure('backup'), /no client may connect/);
      assert.doesNotMatch(await inUse(), /^\w+ +\S+ +all /m);
    });

    it(`are the recorded ones even if the backup ${flaw}`, async () => {
      make();
      assert.equal(await configure(RECORDED), '');
      assert.deepEqual([await inUse(), await inUse('ident_file')], Object.values(RECORDED));
    });
  }
});
