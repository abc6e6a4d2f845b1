/** The commands that disturb the hardware of a host. */
import type { DiskHealth, Hardware } from '../hardware.js';
import { wrong, type Arguments } from './args.js';

const defaultHang = '60s';

/** @param attach is called only if the arguments are right */
export function disturb({ command, positionals, only }: Arguments, attach: () => Hardware): Promise<void> {
  const [host = '', word = '', time] = positionals;
  if (command === 'pause' || command === 'resume') return attach()[command](host);
  if (command === 'disk') {
    const health = healthOf(word, time);
    return attach().setDisks(host, health, only);
  }
  if (!/^(100|\d\d?)%?$/.test(word)) throw wrong(`drop: '${word}' is not a whole number from 0 to 100`);
  return attach().dropPackets(host, Number.parseInt(word, 10));
}

function healthOf(kind: string, time: string | undefined): DiskHealth {
  if ((kind === 'ok' || kind === 'cloud' || kind === 'fail') && time === undefined) return { kind };
  if (kind === 'slow' && time !== undefined) return { kind, flushMs: milliseconds(time, 5) };
  if (kind === 'hang') return { kind, forMs: milliseconds(time ?? defaultHang, 600) };
  throw wrong('disk: the state must be ok, cloud, slow TIME, hang [TIME] or fail');
}

function milliseconds(text: string, mostSeconds: number): number {
  const [, count, unit] = /^(\d+)(m?s)$/.exec(text) ?? [];
  const ms = Number(count) * (unit === 's' ? 1_000 : 1);
  if (ms <= mostSeconds * 1_000) return ms;
  throw wrong(`disk: '${text}' is not a time of at most ${mostSeconds}s, such as 50ms or 2s`);
}
