import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { killRestored } from '../../src/operations/restore/separate-server.js';
import { eventually } from '../support/eventually.js';
import type { NativeMember } from './native-member.js';
import { askOnce, clientOf } from './postgres-client.js';

export async function pgcm(member: NativeMember, status: number, ...args: string[]): Promise<string> {
  const result = await member.pgcm(...args);
  assert.equal(result.status, status, result.stdout + result.stderr);
  return status === 0 ? result.stdout : result.stderr;
}

/** What an administrator does on a follower. */
export function followerHost(host: () => NativeMember, kit: string) {
  const client = () => clientOf({ host: join(host().state, 'follower'), port: 5432, query_timeout: 20_000 });
  const read = (sql: string) => askOnce(client(), sql);
  const logOfServer = () => readFileSync(join(host().state, 'follower/postgresql.log'), 'utf8').slice(-1_500);

  async function crash() {
    await host().stop('SIGKILL');
    await killRestored(`${host().data}.pgcm-follow`);
  }

  async function follow(...flags: string[]) {
    await host().stop();
    await pgcm(host(), 0, 'follow', 'begin', '--from-backup', kit, ...flags);
    host().start('follow', 'run');
  }

  async function says(pattern: RegExp, limit = 70_000) {
    let said = '';
    const matches = async () => {
      const { status, stdout, stderr } = await host().pgcm('follow', 'status');
      return pattern.test((said = `${status}: ${stdout}${stderr}`));
    };
    await eventually(matches, { limit, every: 2_000 }).catch(() => assert.fail(said + logOfServer()));
  }

  async function answers(sql: string, expected: unknown) {
    await eventually(async () => (await read(sql).catch(String)) === expected, {
      limit: 60_000,
      every: 300,
    }).catch(() => assert.fail(`${sql}\n${host().lastLines()}${logOfServer()}`));
  }

  return { client, read, crash, follow, says, answers };
}
