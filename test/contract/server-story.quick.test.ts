import { after, before, describe } from 'node:test';
import { LocalRoleReader } from '../../src/adapters/postgres/client/local-role.js';
import { PostgresReplication } from '../../src/adapters/postgres/replication/replication.js';
import { serverContract, type ServerBench } from './server-contract.js';
import type { Member } from './server-member.js';
import { Members } from './server-members.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

// test/simulation/fakes.test.ts runs the same tests against the simulated PostgreSQL.
describe('a real PostgreSQL', () => {
  let members: Members;
  const added = new Map<ServerBench, Member>();
  before(async () => (members = await Members.prepare()));
  after(async () => {
    for (const { local } of added.keys()) local.close();
    await members.remove();
  });

  serverContract(async (name, source) => {
    const { member, server } = await members.add(name, source && added.get(source));
    const { upstream, options } = member;
    const local = new LocalRoleReader(options.local, () => undefined);
    const bench = { upstream, server, local, replication: new PostgresReplication(options.local) };
    added.set(bench, member);
    return bench;
  });
});
