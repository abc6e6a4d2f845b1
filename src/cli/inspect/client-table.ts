import { quote } from '../../domain/address.js';
import { PgcmError } from '../../domain/errors.js';
import type { ListedClient } from '../../domain/observation/clients.js';
import { formatSpan } from '../../domain/spans.js';
import type { Line } from '../terminal/lines.js';
import { columns, counted } from '../text/format.js';

const SHOWN = ['host', 'endpoint', 'role', 'database', 'application', 'address', 'state', 'wait'] as const;
const FILTERED = [...SHOWN, 'tls'] as const;

const yesOrNo = (value: boolean): string => (value ? 'yes' : 'no');

/**
 * Reads words such as `role=shop_*`. A client must match each field, in one of the values that are given for it.
 * @throws PgcmError `usage`
 */
export function clientFilter(words: readonly string[]): (client: ListedClient) => boolean {
  const wishes = words.map((word) => {
    const field = FILTERED.find((name) => word.startsWith(`${name}=`));
    if (field === undefined)
      throw new PgcmError(
        'usage',
        `${quote(word)} is no filter. Write FIELD=VALUE, with one of these fields: ${FILTERED.join(', ')}`,
      );
    const value = word.slice(field.length + 1);
    if (field === 'tls' && value !== 'yes' && value !== 'no')
      throw new PgcmError('usage', 'write tls=yes or tls=no');
    return {
      field,
      pattern: new RegExp(
        `^${value
          .split('*')
          .map((part) => RegExp.escape(part))
          .join('.*')}$`,
        's',
      ),
    };
  });
  const byField = [...Map.groupBy(wishes, ({ field }) => field)];
  return (client) =>
    byField.every(([field, values]) =>
      values.some(({ pattern }) => pattern.test(field === 'tls' ? yesOrNo(client.tls) : client[field])),
    );
}

const urgency = ({ state, wait }: ListedClient): number => (state === 'idle' ? 0 : wait === '' ? 1 : 2);

/** Those that wait come first, then those that work, each with the longest first. */
export const byUrgency = (a: ListedClient, b: ListedClient): number =>
  urgency(b) - urgency(a) || (b.elapsed ?? 0) - (a.elapsed ?? 0);

/** @param clients in the order of `byUrgency` */
export function clientLines(clients: readonly ListedClient[], verbose: boolean): readonly Line[] {
  const cells = (client: ListedClient): readonly string[] => [
    ...SHOWN.map((field) => client[field] || '-'),
    client.elapsed === undefined ? '-' : formatSpan(client.elapsed),
  ];
  const heads = SHOWN.map((field) => field.toUpperCase());
  const alike = Map.groupBy(clients, (client) => JSON.stringify(SHOWN.map((field) => client[field])));
  const table = verbose
    ? columns(
        [...heads, 'FOR', 'PORT', 'TLS', 'MEMBER', 'PID'],
        clients.map((one) => [
          ...cells(one),
          String(one.port || '-'),
          yesOrNo(one.tls),
          one.member ?? '-',
          String(one.pid ?? '-'),
        ]),
      )
    : columns(
        ['CLIENTS', ...heads, 'LONGEST'],
        [...alike.values()].map((group) => [String(group.length), ...group.slice(0, 1).flatMap(cells)]),
      );
  const states = [...Map.groupBy(clients, ({ state }) => state)].map(
    ([state, group]) => `${group.length} ${state}`,
  );
  const total = [counted(clients.length, 'client'), ...(states.length > 0 ? [states.join(', ')] : [])].join(
    ': ',
  );
  return [{ text: total, tone: 'strong' }, ...(clients.length > 0 ? table : []).map((text) => ({ text }))];
}
