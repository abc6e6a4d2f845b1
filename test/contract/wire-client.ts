import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, type NetConnectOpts, type Socket } from 'node:net';

export interface WireMessage {
  readonly type: string;
  readonly body: Buffer;
}

const int = (bytes: number, value: number): Buffer => {
  const buffer = Buffer.alloc(bytes);
  buffer.writeIntBE(value, 0, bytes);
  return buffer;
};

/** The tests build and split messages themselves, so that they do not share a mistake with the relay. */
function message(type: string, ...parts: readonly (Buffer | string)[]): Buffer {
  const body = Buffer.concat(parts.map((one) => (typeof one === 'string' ? Buffer.from(`${one}\0`) : one)));
  return Buffer.concat([Buffer.from(type), int(4, body.length + 4), body]);
}

const values = (all: readonly (string | Buffer)[]): Buffer[] => [
  int(2, all.length),
  ...all.flatMap((one) => [int(4, Buffer.byteLength(one)), Buffer.from(one)]),
];

export const wire = {
  message,
  query: (sql: string): Buffer => message('Q', sql),
  parse: (name: string, sql: string, types: readonly number[] = []): Buffer =>
    message('P', name, sql, int(2, types.length), ...types.map((type) => int(4, type))),
  bind: (name: string, parameters: readonly string[] = []): Buffer =>
    message('B', '', name, int(2, 0), ...values(parameters), int(2, 0)),
  describe: (name: string): Buffer => message('D', `S${name}`),
  execute: (rows = 0): Buffer => message('E', '', int(4, rows)),
  close: (name: string): Buffer => message('C', `S${name}`),
  call: (oid: number, ...parameters: readonly string[]): Buffer =>
    message('F', int(4, oid), int(2, 0), ...values(parameters), int(2, 0)),
  copyData: (text: string): Buffer => message('d', Buffer.from(text)),
  copyDone: message('c'),
  copyFail: message('f', 'no more'),
  flush: message('H'),
  sync: message('S'),
};

export function errorCode({ body }: WireMessage): string | undefined {
  return /(?:^|\0)C(\w{5})\0/.exec(body.toString())?.[1];
}

/** A client that sends any message, and shows each answer. It can log in only where no password is asked for. */
export class WireClient {
  readonly socket: Socket;
  /** The ParameterStatus values, without the relay's placeholders. */
  readonly parameters = new Map<string, string>();
  isClosed = false;
  /** The SQLSTATE and the text of the first FATAL error. */
  fatal: string | undefined;
  #key: Buffer = Buffer.alloc(0);
  #chunks: Buffer[] = [];
  #missing = 5;
  #messages: WireMessage[] = [];
  #wake = (): void => undefined;
  readonly #address: NetConnectOpts;

  static async connect(address: NetConnectOpts, parameters: Record<string, string>): Promise<WireClient> {
    const client = await WireClient.attempt(address, parameters);
    assert.ok(!client.isClosed, `the login failed: ${client.fatal ?? ''}`);
    return client;
  }

  /** Also returns a client whose login is refused. */
  static async attempt(address: NetConnectOpts, parameters: Record<string, string>): Promise<WireClient> {
    const client = new WireClient(address);
    await client.exchange([message('', int(4, 196_608), ...Object.entries(parameters).flat(), '')]);
    return client;
  }

  private constructor(address: NetConnectOpts) {
    this.#address = address;
    this.socket = connect(address).setNoDelay();
    this.socket.on('error', () => undefined).on('data', (chunk: Buffer) => this.#take(chunk));
    this.socket.on('close', () => {
      this.isClosed = true;
      this.#wake();
    });
  }

  #take(chunk: Buffer): void {
    this.#chunks.push(chunk);
    this.#missing -= chunk.length;
    if (this.#missing > 0) return;
    let bytes = Buffer.concat(this.#chunks);
    const needed = (): number => (bytes.length < 5 ? 5 : 1 + bytes.readInt32BE(1));
    for (let end = needed(); end <= bytes.length; bytes = bytes.subarray(end), end = needed()) {
      const [type, body] = [bytes.toString('latin1', 0, 1), bytes.subarray(5, end)];
      const [name = '', value = ''] = type === 'S' ? body.toString().split('\0') : [];
      if (type === 'E' && body.includes('SFATAL\0'))
        this.fatal ??= `${errorCode({ type, body }) ?? ''} ${/\0M([^\0]*)/.exec(body.toString())?.[1] ?? ''}`;
      if (type === 'S' && value.startsWith('unset:')) this.parameters.delete(name);
      else if (type === 'S') this.parameters.set(name, value);
      else if (type === 'K') this.#key = body;
      else this.#messages.push({ type, body });
    }
    [this.#chunks, this.#missing] = [[bytes], needed() - bytes.length];
    this.#wake();
  }

  send(messages: readonly Buffer[]): void {
    this.socket.write(Buffer.concat(messages));
  }

  /** The messages up to the `count`th of these types, or up to the end of the connection. */
  async receive(count = 1, types = 'Z'): Promise<WireMessage[]> {
    const found: WireMessage[] = [];
    for (let left = count; left > 0;) {
      const next = this.#messages.shift();
      if (next !== undefined) {
        found.push(next);
        if (types.includes(next.type)) left -= 1;
      } else if (this.isClosed) break;
      else await new Promise<void>((resolve) => (this.#wake = resolve));
    }
    return found;
  }

  exchange(messages: readonly Buffer[], count = 1, types = 'Z'): Promise<WireMessage[]> {
    this.send(messages);
    return this.receive(count, types);
  }

  /** The first value of the last row, or `error` and an SQLSTATE, or `closed`. */
  async value(request: string | readonly Buffer[]): Promise<string | undefined> {
    const answer = await this.exchange(typeof request === 'string' ? [wire.query(request)] : request);
    if (answer.at(-1)?.type !== 'Z') return 'closed';
    const error = answer.find(({ type }) => type === 'E');
    if (error !== undefined) return `error ${errorCode(error) ?? ''}`;
    const row = answer.findLast(({ type }) => type === 'D')?.body;
    const length = row?.readInt32BE(2) ?? -1;
    return length < 0 ? undefined : row?.toString('utf8', 6, 6 + length);
  }

  /** Runs statements, each of which must succeed. */
  async run(...requests: readonly (string | readonly Buffer[])[]): Promise<void> {
    for (const request of requests)
      assert.doesNotMatch((await this.value(request)) ?? '', /^error|^closed/, String(request));
  }

  async cancel(): Promise<void> {
    const socket = connect(this.#address).resume();
    socket.write(message('', int(4, 80_877_102), this.#key));
    await once(socket, 'close');
  }

  end(): void {
    this.socket.end(message('X'));
  }
}

/** What most drivers send for a statement with parameters. */
export function extended(sql: string, parameters: readonly string[] = [], name = ''): Buffer[] {
  return [wire.parse(name, sql), ...rerun(name, parameters)];
}

export function rerun(name: string, parameters: readonly string[] = []): Buffer[] {
  return [wire.bind(name, parameters), wire.execute(), wire.sync];
}
