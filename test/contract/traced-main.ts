// Runs the real program, with all three endpoints as on an installed host. It notes its work in the cluster's file `trace`.
import { openSync, writeSync } from 'node:fs';
import http2 from 'node:http2';
import { syncBuiltinESMExports } from 'node:module';
import { Socket } from 'node:net';
import { basename, dirname, join } from 'node:path';
import { MARK } from '../../demo/names.js';
import { programFile } from '../../src/util/files/package-root.js';

export interface Traced {
  readonly at: number;
  /** The host of a daemon, or the name of a command. */
  readonly by: string;
  readonly kind: 'etcd' | 'query';
  readonly port: number | undefined;
  readonly text: string;
}

const [, , command = '', , config = ''] = process.argv;
const by = command === 'supervise' || command === 'proxy' ? basename(dirname(config)) : command;
const file = openSync(join(process.env[MARK] ?? '', 'trace'), 'a');
const ports = new WeakMap<object, number>();

function note(kind: Traced['kind'], text: string, port?: number): void {
  const traced: Traced = { at: Number(process.hrtime.bigint() / 1_000_000n), by, kind, port, text };
  writeSync(file, `${JSON.stringify(traced)}\n`);
}

function after(
  owner: object,
  method: string,
  see: (args: unknown[], self: object, result: object) => void,
): void {
  const original = Reflect.get(owner, method) as (...args: unknown[]) => object;
  Reflect.set(owner, method, function (this: object, ...args: unknown[]) {
    const result = original.apply(this, args);
    see(args, this, result);
    return result;
  });
}

/** A gRPC message with a transaction that compares nothing, and begins with a range. */
const isRead = (message: Buffer): boolean => message[5] === 0x12 && message[7] === 0x0a;

after(Socket.prototype, 'connect', (args, socket) => {
  const [to] = args.flat() as [number | string | { readonly port?: number }];
  ports.set(socket, Number(typeof to === 'object' ? to.port : String(to).split('.').at(-1)));
});
after(Socket.prototype, 'write', ([bytes], socket) => {
  if (Buffer.isBuffer(bytes) && bytes.toString('latin1', 0, 1) === 'Q')
    note('query', bytes.subarray(5, -1).toString().slice(0, 80), ports.get(socket));
});
after(http2, 'connect', (_, __, session) =>
  after(session, 'request', ([headers], ___, stream) => {
    if (/KV\/(Put|Txn|DeleteRange)/.test(JSON.stringify(headers)))
      after(stream, 'write', ([bytes]) => {
        if (!isRead(bytes as Buffer))
          note(
            'etcd',
            String(bytes)
              .match(/\/[a-z][\w/-]+/g)
              ?.join(' ') ?? '',
          );
      });
  }),
);
syncBuiltinESMExports();

if (command === 'proxy')
  Object.assign(process.env, {
    RUNTIME_DIRECTORY: dirname(config),
    PGCM_PGBOUNCER_SESSION_PORT: '26433',
    PGCM_PGBOUNCER_READ_ONLY_PORT: '26434',
  });
await import(programFile());
