import assert from 'node:assert/strict';
import { checkupMessage } from '../../src/adapters/grpc/checkup.js';
import { PostgresDoctor } from '../../src/adapters/postgres/checkup/doctor.js';
import {
  withConnection,
  type PostgresOptions,
  type Row,
} from '../../src/adapters/postgres/client/connection.js';
import { inspectPostgres } from '../../src/adapters/postgres/client/inspect.js';
import type { Facts } from '../../src/checks/observe.js';
import type { ServerCheckup } from '../../src/domain/checks/checkup.js';
import { healthyFacts, withInspection } from '../fakes/facts.js';
import type { PostgresServer } from './postgres-server.js';

const never = new AbortController().signal;

export function loginOf({ folder, port }: PostgresServer): PostgresOptions {
  return {
    socketDir: folder,
    port,
    user: 'postgres',
    database: 'postgres',
    password: undefined,
    timeout: 20_000,
  };
}

/** @returns the rows of the last statement */
export async function run(server: PostgresServer, ...statements: readonly string[]): Promise<readonly Row[]> {
  const client = await server.connect();
  let rows: readonly Row[] = [];
  try {
    for (const statement of statements) ({ rows } = await client.query<Row>(statement));
    return rows;
  } finally {
    await client.end();
  }
}

/** The facts of a healthy fake cluster, in which these real servers stand in for the primary pg01 and for pg02. */
export async function realFacts(
  servers: Readonly<Partial<Record<'pg01' | 'pg02', PostgresServer>>>,
  change = (server: ServerCheckup): ServerCheckup => server,
): ReturnType<typeof healthyFacts> {
  const healthy = await healthyFacts();
  let facts: Facts = healthy.facts;
  for (const [name, server] of Object.entries(servers)) {
    const login = loginOf(server);
    const doctor = new PostgresDoctor({
      ...{ build: 'b1', runsPostgres: true, options: [], dataDirectory: '', timeout: 20_000 },
      login: () => Promise.resolve(login),
    });
    const found = checkupMessage.parse(checkupMessage.encode(await doctor.checkup(never)));
    assert.ok(found.server, found.failure);
    const checkup = { ...found, server: change(found.server) };
    const postgres = await withConnection(login, 20_000, never, (connection) =>
      inspectPostgres(connection, name, never),
    );
    facts = withInspection(facts, name, (inspection) => ({ ...inspection, checkup, postgres }));
  }
  return { ...healthy, facts };
}
