import { PgcmError } from '../../domain/errors.js';
import { silentLog } from '../../domain/log.js';
import type { Milliseconds } from '../../domain/time.js';
import { connected } from '../connected.js';
import type { Command } from '../context.js';
import { print, type Line } from '../terminal/lines.js';
import { showLive } from '../terminal/live.js';
import { plainUpTo, LONGEST_ENTRY } from '../text/format.js';
import { allClients, type AllClients } from './all-clients.js';
import { byUrgency, clientFilter, clientLines } from './client-table.js';
import { clientsDocument } from './json.js';
import { describeGap, requireNative } from './members.js';

/** A silent host must not hold up the live view. */
const LIVE_WAIT: Milliseconds = 1_500;

export const run: Command<'clients'> = ({ config, words = [], signal, stdout, stderr }) => {
  requireNative('clients', config);
  const isWanted = clientFilter(words);
  const { watch, json, verbose } = config;
  const { terminal } = stdout;
  if (watch && (json || terminal === undefined))
    throw new PgcmError(
      'usage',
      '--watch needs a terminal, and does not work with --json. In a script, repeat this instead: pgcm clients --json',
    );
  return connected({ config, log: silentLog }, async (etcd) => {
    const list = async (on: AbortSignal, wait?: Milliseconds): Promise<AllClients> => {
      const { clients, gaps } = await allClients(config, etcd, on, wait);
      return { clients: clients.filter(isWanted).sort(byUrgency), gaps };
    };
    if (watch && terminal !== undefined) {
      const look: Parameters<typeof showLive>[0]['look'] = async (on) => {
        const found = await list(on, LIVE_WAIT);
        const lines = clientLines(found.clients, verbose);
        return {
          exitStatus: statusOf(found),
          lines: [...lines.slice(0, 1), ...gapLines(found)],
          rest: lines.slice(1),
        };
      };
      return showLive({ terminal, look, interval: config['watch-interval'] }, signal);
    }
    const found = await list(signal);
    if (json) stdout.write(`${clientsJson(found)}\n`);
    else print(clientLines(found.clients, verbose), stdout);
    print(gapLines(found), stderr);
    return statusOf(found);
  });
};

const statusOf = ({ gaps }: AllClients): number => (gaps.length === 0 ? 0 : 1);

const gapLines = ({ gaps }: AllClients): readonly Line[] =>
  gaps.map((gap) => ({ text: plainUpTo(LONGEST_ENTRY, describeGap(gap)), tone: 'bad' }));

const clientsJson = ({ clients, gaps }: AllClients): string =>
  clientsDocument.serialise({ complete: gaps.length === 0, missing: gaps, clients });
