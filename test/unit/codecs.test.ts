import assert from 'node:assert/strict';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import type { Type } from 'typescript/sync';
import { keys } from '../../src/adapters/etcd/stores/keys.js';
import { StoredRecord } from '../../src/adapters/etcd/stores/stored-record.js';
import { nodeApi } from '../../src/adapters/grpc/client.js';
import { failoverService } from '../../src/adapters/grpc/proto.js';
import { scramHash } from '../../src/util/crypto/scram.js';
import { serve } from '../contract/api-server.js';
import { forAll, type Draw } from '../support/property.js';
import { TypedSamples } from '../support/typed-samples.js';

const root = new URL('../../../', import.meta.url);
const never = new AbortController().signal;

/** The fields that a codec limits further than their type does. The first match counts. */
const narrow: readonly (readonly [RegExp, 'string' | 'number', (draw: Draw) => unknown])[] = [
  [
    /(At|[sS]ince|After|[eE]xpires|\.(at|starts|first|last)|ranges\.(from|to))$/,
    'string',
    (draw) => `2026-01-1${draw.int(0, 9)}T00:00:00.000Z`,
  ],
  [/([aA]ddress|resume\.target)$/, 'string', (draw) => `10.0.0.${draw.int(1, 250)}`],
  [
    /\.(system|systemIdentifier|formerSystems|replaced|keep|signature)$/,
    'string',
    (draw) => (draw.int(1, 9) * 1_111).toString(),
  ],
  [/(importRecord|adoptions)\.id$/, 'string', (draw) => String(draw.int(10_000_000, 99_999_999))],
  [/recoveryNotice\.etcd$/, 'string', (draw) => `https://pg0${draw.int(1, 9)}:2379`],
  [/hostLogin\.role$/, 'string', (draw) => `pgcm_host_app${draw.int(1, 9)}_0123456789abcdef`],
  [/hostLogin\.hash$/, 'string', (draw) => scramHash(String(draw.int(1, 9)))],
  [/backup\.every$/, 'number', (draw) => draw.int(1_000, 9_999)],
];

const types = new TypedSamples((field, kind, draw) =>
  narrow.find(([name, of]) => of === kind && name.test(field))?.[2](draw),
);
after(() => types.close());

/** The fields that a codec leaves out on purpose. The receiver must not use them. */
const notSent = [
  // The caller knows whom it has asked.
  /^(inspect\.manager\.obstacles|forecastMove)\.\d\.(subject|isRunning|circumstance\..*)$/,
  // The client finds this in the message.
  /^healthCheck\.parts\.\d\.isStopped$/,
  /^(switchoverReport\.findings|operationRecord\.losses)\.\d\.(isRunning|publicText|circumstance\..*)$/,
  // A reader chooses the advice. Without a key, nothing is hidden.
  /^(listedMember|memberReport)\..*\.(wayOut|publicText)$/,
  /^(operationRecord\.(cause\.(wayOut|publicText)|privateSteps)|journalEntry\.isPrivate)$/,
  /^switchoverReport\.(steps\.\d\.)?publicText$/,
  // Only the publisher on the same host reads these.
  /^inspect\.manager\.topology\.(data|replacedWithin|silenceTimeout)$/,
  /^inspect\.manager\.topology\.members\.\d\.(lag|replayLag|draining|closed|suspectsHang)$/,
  /^inspect\.postgres\.senders\.\d\.replayLag$/,
];

/** Each value by its path. A missing field, an undefined one and a flag that is false mean the same. */
function flat(value: unknown, path: string): [string, unknown][] {
  if (value === undefined || value === false || notSent.some((left) => left.test(path))) return [];
  if (typeof value !== 'object' || value === null || Buffer.isBuffer(value)) return [[path, value]];
  const fields = value instanceof Map ? [...value] : Object.entries(value);
  return fields.flatMap(([name, field]) => flat(field, `${path}.${name}`));
}

function assertSame(path: string, received: unknown, sent: unknown): void {
  const [got, wanted] = [new Map(flat(received, path)), new Map(flat(sent, path))];
  const changed = [...new Set([...got.keys(), ...wanted.keys()])]
    .filter((field) => !isDeepStrictEqual(got.get(field), wanted.get(field)))
    .map(
      (field) => `${field} was sent as ${String(wanted.get(field))}, and came as ${String(got.get(field))}`,
    );
  assert.deepEqual(changed, []);
}

const sources = readdirSync(new URL('src', root), { recursive: true, encoding: 'utf8' })
  .filter((file) => file.endsWith('.ts'))
  .map((file) => ({ file: `src/${file}`, text: readFileSync(new URL(`src/${file}`, root), 'utf8') }));

const records = sources.flatMap(({ file, text }) =>
  [...text.matchAll(/(?:export const (\w+) = )?new (?!JsonRecord)\w+Record([<(])/g)].map(([whole, name]) => ({
    file,
    name,
    whole,
  })),
);

type Fields = Record<string, unknown>;
type Rule = (sample: Fields, draw: Draw) => unknown;

/** A problem beside a text has that text, and its advice is a part of it. */
const beside = (text: unknown, problem: unknown) => ({
  ...(problem as Fields),
  text,
  wayOut: '',
  publicText: undefined,
});

function withOutcome(one: Fields): Fields {
  const outcome = one['outcome'] as Fields | undefined;
  return {
    ...one,
    outcome: outcome && {
      ...outcome,
      problem: beside(outcome['message'], outcome['problem'] ?? { code: 'w1', hosts: [], values: {} }),
    },
  };
}

/** Rules between fields, which their types do not state. */
const rules: Readonly<Record<string, Rule>> = {
  pauseRequest: (one) => (one['phase'] === 'release' ? one : { ...one, release: undefined }),
  // A member is closed or draining, and both stand for a role.
  topology: (one, draw) => ({
    ...one,
    members: (one['members'] as Fields[]).map(({ draining, closed, ...member }) =>
      draw.one(member, { ...member, role: 'standby', draining }, { ...member, role: 'unknown', closed }),
    ),
  }),
  // Only a later release writes an unknown operation.
  operationRecord: (one) =>
    one['kind'] === 'unknown'
      ? undefined
      : { ...withOutcome(one), wait: one['wait'] && beside(one['waitsFor'], one['wait']) },
  journalEntry: withOutcome,
  'pause.order': (one) => (one['expiry'] === 'never' ? { ...one, expiry: 3_600_000 } : one),
};

function made(field: string, type: Type, draw: Draw): unknown {
  const [sample, rule] = [types.sample(type, field, draw), rules[field]];
  return rule === undefined ? sample : rule(sample as Fields, draw);
}

describe('a record in etcd comes back with all of its fields', () => {
  it('finds the records', () => assert.ok(records.length >= 35, `only ${records.length}`));

  for (const { file, name, whole } of records) {
    it(name ?? file, async () => {
      assert.ok(name, `export the record in ${file}, so that this test finds it`);
      // Without a type argument, the type is that of the schema, and so lacks whatever the schema lacks.
      assert.doesNotMatch(whole, /StoredRecord\(/, `name the type that ${name} stores`);
      const record = ((await import(new URL(`dist/${file.slice(0, -2)}js`, root).href)) as Fields)[name];
      assert.ok(record instanceof StoredRecord);
      const type = types.method(types.exported(file, name), 'parse').result;
      await forAll(60, (draw) => {
        const value = made(name, type, draw);
        if (value === undefined) return;
        // This key admits every format.
        assertSame(name, record.parse(Buffer.from(record.stored(value)), keys.repositories), value);
      });
    });
  }
});

describe('a gRPC call arrives with all of its fields, and so does its answer', () => {
  const folder = mkdtempSync(join(tmpdir(), 'pgcm-codecs-'));
  after(() => rmSync(folder, { recursive: true }));
  const service = types.exported('src/domain/cluster/node-api.ts', 'NodeService');
  const client = types.exported('src/domain/cluster/node-api.ts', 'NodeApi');

  for (const rpc of Object.keys(failoverService())) {
    const name = rpc.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase());
    it(rpc, async (t) => {
      const { parameters, result } = types.method(service, name);
      // The server itself finds out who calls.
      const sent = parameters.filter(([parameter]) => parameter !== 'signal' && parameter !== 'caller');
      let answer: unknown;
      let received: unknown[] = [];
      const handle = (...given: unknown[]): Promise<unknown> => {
        received = given.slice(0, sent.length);
        return Promise.resolve(answer);
      };
      const served = await serve({ [name]: handle }, `unix:${join(folder, rpc)}`, { token: 'a token' });
      const api = nodeApi(served.endpoint, { token: 'a token' });
      t.after(() => (api.close(), served.stop()));
      await forAll(20, async (draw) => {
        answer = made(name, result, draw);
        const values = new Map(sent.map(([one, type]) => [one, made(`${name}.${one}`, type, draw)]));
        const given = types
          .method(client, name)
          .parameters.map(([one]) => values.get(one) ?? (one === 'signal' ? never : 30_000));
        const back = await (Reflect.get(api, name) as (...all: unknown[]) => Promise<unknown>)(...given);
        assertSame(`${name}()`, received, [...values.values()]);
        assertSame(name, back, answer);
      });
    });
  }
});
