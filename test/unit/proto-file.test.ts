import assert from 'node:assert/strict';
import { it } from 'node:test';
import { loadSync } from '@grpc/proto-loader';
import { packageFile } from '../../src/util/files/package-root.js';
import { ProtoFile } from '../../src/util/net/proto-file.js';

const huge = '9223372036854775807';

/** Each type takes the fields that it knows. */
const sample = {
  ID: huge,
  header: { member_id: huge },
  compare: [{ target: 'MOD', key: Buffer.from('k'), mod_revision: '0' }],
  status: 'HEALTHY',
  mandate: { id: 'a' },
  created_at: { seconds: '12' },
};

for (const [built, path, more] of [
  ['failover', 'proto/failover.proto', {}],
  ['etcd', 'node_modules/etcd3/proto/rpc.proto', { oneofs: true }],
] as const) {
  it(`reads ${path} as gRPC's own loader does`, () => {
    const options = { keepCase: true, longs: String, enums: String, defaults: true, ...more };
    const file = new ProtoFile(built, more);
    let compared = 0;
    for (const [name, service] of Object.entries(loadSync(packageFile(path), options))) {
      if ('format' in service) continue;
      const methods = file.service(name);
      for (const [method, theirs] of Object.entries(service)) {
        const ours = methods[method] ?? assert.fail(method);
        for (const key of ['path', 'requestStream', 'responseStream'] as const)
          assert.equal(ours[key], theirs[key]);
        for (const side of ['request', 'response'] as const) {
          const bytes = theirs[`${side}Serialize`](sample);
          assert.deepEqual(ours[`${side}Serialize`](sample), bytes);
          assert.deepEqual(ours[`${side}Deserialize`](bytes), theirs[`${side}Deserialize`](bytes));
        }
        compared += 1;
      }
    }
    assert.ok(compared > 10);
  });
}
