/** The parts of the relay that read a client's bytes, under random and damaged input. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { CarryObstacle } from '../../src/relay/obstacle.js';
import { StateEvidence, WINDOW } from '../../src/relay/state/evidence.js';
import { Lexer, type LexedStatement } from '../../src/relay/state/lexer.js';
import { frame, Framer, int16, int32 } from '../../src/relay/wire/frames.js';
import { Pipeline } from '../../src/relay/wire/pipeline.js';
import { forAll, type Draw } from '../support/property.js';

const randomBytes = (draw: Draw, most: number): Buffer =>
  Buffer.from(draw.many(most, () => draw.int(0, 255)));

function* chunksOf(draw: Draw, bytes: Buffer, largest: number): Generator<Buffer> {
  for (let at = 0; at < bytes.length;) yield bytes.subarray(at, (at += draw.int(1, largest)));
}

/** Reads a client's bytes as a session does. */
function clientSide(): { framer: Framer; evidence: StateEvidence; pipeline: Pipeline } {
  const [evidence, pipeline] = [new StateEvidence(), new Pipeline()];
  const framer = new Framer({
    window: () => WINDOW,
    read: (type, body, isFirst, isLast) => {
      const done = evidence.read(type, body, isFirst, isLast);
      if (isLast) pipeline.sent(type, done);
    },
  });
  return { framer, evidence, pipeline };
}

describe('the framing of the relay', () => {
  it('finds the same messages however the stream is cut, and knows where they end', () =>
    forAll(300, (draw) => {
      const window = draw.one(0, 1, 7, 64, 1_000);
      const sent = draw.many(
        12,
        () => [draw.one('Q', 'D', '\0', '\xff'), randomBytes(draw, draw.one(0, 9, 300))] as const,
      );
      const frames = sent.map(([type, body]) => frame(type, body));
      const ends = new Set(frames.map((_, at) => Buffer.concat(frames.slice(0, at + 1)).length));
      const found: [string, Buffer][] = [];
      let pieces: Buffer[] = [];
      const framer = new Framer({
        window: () => window,
        read: (type, body, isFirst, isLast) => {
          assert.equal(isFirst, pieces.length === 0);
          assert.ok(isLast ? body.length <= window : body.length === window);
          pieces.push(body);
          if (!isLast) return;
          found.push([type, Buffer.concat(pieces)]);
          pieces = [];
        },
      });
      let length = 0;
      for (const chunk of chunksOf(draw, Buffer.concat(frames), draw.one(1, 6, 500))) {
        framer.push(chunk);
        assert.equal(framer.isBetweenMessages, ends.has((length += chunk.length)));
      }
      assert.deepEqual(
        found,
        sent.map(([type, body]) => [type, window === 0 ? Buffer.alloc(0) : body]),
      );
    }));

  it('reads damaged messages, or refuses their length', () =>
    forAll(1_000, (draw) => {
      const name = draw.one('', 'p');
      const bytes = Buffer.concat([
        frame('P', name, 'SELECT set_config($1, $2, false); SET a."b" = 1; DO $$ EXECUTE p $$', int16(0)),
        frame('B', '', name, int16(1), int16(0), int16(1), int32(3), Buffer.from('a.b'), int16(0)),
        ...draw.many(6, () => frame(draw.one(...'QPBDECSFHdcfX'.split('')), randomBytes(draw, 12))),
      ]);
      for (let left = draw.int(1, 4); left > 0; left -= 1)
        bytes[draw.int(0, bytes.length)] = draw.one(0, 3, 127, 255);
      const { framer, pipeline } = clientSide();
      try {
        for (const chunk of chunksOf(draw, bytes, 40)) {
          framer.push(chunk);
          pipeline.received(draw.one(...'123CEGZTn'.split('')), 'I');
        }
      } catch (error) {
        assert.ok(error instanceof CarryObstacle && error.reason === 'protocol', String(error));
      }
    }));

  it('keeps one window of a message that claims two gigabytes', () => {
    let largest = 0;
    const framer = new Framer({
      window: () => WINDOW,
      read: (_, body) => (largest = Math.max(largest, body.buffer.byteLength)),
    });
    const [chunk, before] = [Buffer.alloc(2 * WINDOW + 1), process.memoryUsage().arrayBuffers];
    framer.push(Buffer.concat([Buffer.from('Q'), int32(2 ** 31 - 1)]));
    for (let sent = 0; sent < 500; sent += 1) framer.push(chunk);
    assert.equal(largest, chunk.length);
    assert.ok(process.memoryUsage().arrayBuffers - before < 40e6);
    assert.equal(framer.isBetweenMessages, false);
  });

  it('finds a setting at any place of a long text', () =>
    forAll(100, (draw) => {
      const gap = ' '.repeat(draw.one(1, 2) * WINDOW - draw.int(0, 1_700));
      const sql = draw.one('SET app.x = 1', "SELECT set_config('app.x', '1', false)");
      const { framer, evidence } = clientSide();
      for (const chunk of chunksOf(
        draw,
        frame('Q', `${gap};${sql};${' '.repeat(draw.int(0, 2_000))}`),
        70_000,
      ))
        framer.push(chunk);
      assert.deepEqual([[...evidence.names], evidence.doubt], [['app.x'], undefined]);
    }));

  it('finds the same code and literals however a text is cut', () =>
    forAll(3_000, (draw) => {
      const marks = [
        "'",
        "''",
        "E'",
        '"',
        '\\',
        '$$',
        '$a$',
        '$',
        'a',
        'e',
        '--',
        '-',
        '/*',
        '*/',
        '*',
        '\n',
        ' ',
        ';',
      ];
      const text = draw.many(25, () => draw.one(...marks)).join('');
      const lex = (pieces: readonly Buffer[]): LexedStatement[] => {
        const found: LexedStatement[] = [];
        const lexer = new Lexer((one) => found.push(one));
        for (const piece of pieces) lexer.push(String(piece), false);
        lexer.push('', true);
        return found;
      };
      const bytes = Buffer.from(text);
      assert.deepEqual(lex([...chunksOf(draw, bytes, draw.one(1, 4))]), lex([bytes]), text);
    }));

  // With a search that is worse than linear, these would outlast the limit of the file.
  for (const piece of [
    'set /*',
    'set --',
    ';do ',
    'set a.',
    'set "',
    ';set /**/ ',
    'execute a',
    'set_config($',
    'set_config((',
    '$a',
    "do '",
    'do $$ execute format(',
  ])
    it(`keeps little of a long run of ${piece}`, () => {
      const text = Array.from({ length: 50_000 }, (_, at) => piece + String(at)).join('=,');
      const { framer, evidence } = clientSide();
      framer.push(frame('P', '', text, int16(0)));
      assert.ok(evidence.names.size <= 1_000);
      assert.equal(framer.isBetweenMessages, true);
    });
});
