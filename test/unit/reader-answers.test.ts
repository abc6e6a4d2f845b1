import assert from 'node:assert/strict';
import { after, describe, it } from 'node:test';
import type { ApiCaller } from '../../src/adapters/grpc/access.js';
import { handlers } from '../../src/adapters/grpc/handlers.js';
import { failoverService } from '../../src/adapters/grpc/proto.js';
import { describeTransaction } from '../../src/checks/findings/transactions.js';
import { quoteStatement, Statement } from '../../src/domain/checks/statements.js';
import { FakeLog } from '../fakes/log.js';
import { forAll } from '../support/property.js';
import { TypedSamples } from '../support/typed-samples.js';

/** `TypedSamples` makes each statement look like this. */
const MARKER = /sql\d/;
const query = new Statement('sql1');

/** The ways in which a statement or a row gets into a text. */
const quoting = [
  describeTransaction({
    pid: 7,
    user: '',
    database: '',
    application: '',
    address: '',
    age: 1,
    state: '',
    query,
  }),
  `PID 7 (psql) has it. QUERY: ${quoteStatement(query)}`,
  'Failing row contains (sql1).',
];

const types = new TypedSamples((field, kind, draw) => {
  if (kind !== 'string') return undefined;
  assert.doesNotMatch(field, /(query|statement|sql)s?$/i, `give ${field} the type Statement`);
  return /\.system(Identifier)?$/.test(field) ? '1' : draw.one(...quoting);
});
after(() => types.close());

/** Calls a handler. @returns its response as a client decodes it, or its error */
function ask(rpc: string, may: ApiCaller['may'], work: () => Promise<unknown>): Promise<string> {
  const method = failoverService()[rpc] ?? assert.fail(rpc);
  const handle = handlers(
    { [camelCase(rpc)]: work },
    { log: new FakeLog(), admit: () => Promise.resolve({ name: 'app1', may }), begin: () => () => undefined },
  )[rpc] as (call: object, done: (error: { details: string } | null, response: object) => void) => void;
  const call = {
    request: method.requestDeserialize(method.requestSerialize({ member: 'pg02' })) as unknown,
    metadata: { get: () => [] },
    on: () => undefined,
    getPeer: () => 'app1',
    getDeadline: () => Infinity,
  };
  return new Promise((resolve) =>
    handle(call, (error, response) =>
      resolve(
        error === null
          ? JSON.stringify(method.responseDeserialize(method.responseSerialize(response)))
          : `error: ${error.details}`,
      ),
    ),
  );
}

const camelCase = (rpc: string): string => rpc.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase());

describe('a caller in api-readers gets no statement', () => {
  const service = types.exported('src/domain/cluster/node-api.ts', 'NodeService');

  for (const rpc of Object.keys(failoverService())) {
    it(rpc, async () => {
      const failed = await ask(rpc, 'read', () => Promise.reject(new Error(quoting.join('; '))));
      assert.doesNotMatch(failed, MARKER);
      // Otherwise the call has not reached the node, because readers may not make it.
      if (!failed.includes('pid 7')) {
        assert.match(failed, /does not allow the call|is not valid/);
        return;
      }
      await forAll(20, async (draw) => {
        const answer = types.sample(types.method(service, camelCase(rpc)).result, rpc, draw);
        const seen = await ask(rpc, 'read', () => Promise.resolve(answer));
        assert.doesNotMatch(seen, /^error/);
        assert.doesNotMatch(seen, MARKER);
        const whole = await ask(rpc, 'everything', () => Promise.resolve(answer));
        if (seen.includes('hidden')) assert.match(whole, MARKER);
        assert.doesNotMatch(whole, /hidden/);
      });
    });
  }
});
