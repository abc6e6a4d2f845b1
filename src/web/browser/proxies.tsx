import type { VNode } from 'preact';
import { counted } from '../format.js';
import { proxyStates, type Level, type ProxyStateName, type ProxyView, type PageView } from '../view.js';
import { Folded, Mark, Section } from './parts.js';
import { WaitChart } from './wait-chart.js';

const states: Readonly<Record<ProxyStateName, readonly [Level, string]>> = {
  errors: ['problem', 'errors: no primary'],
  held: ['problem', 'held: no primary'],
  gone: ['problem', 'gone'],
  failing: ['problem', 'failing'],
  paused: ['busy', 'paused'],
  behind: ['unknown', 'old primary'],
  serving: ['well', 'serving'],
};

const CHART_SPAN = 120_000;

export function Proxies({ view: { proxies, waits, now, switchover } }: { readonly view: PageView }): VNode {
  if (proxies === undefined || proxies.total === 0) {
    return (
      <Section title="Proxies">
        <p class="quiet">{proxies === undefined ? 'Not known.' : 'No proxy is registered.'}</p>
      </Section>
    );
  }
  const { items, total, counts } = proxies;
  // The section of a switchover has a chart for its own time.
  const after = switchover ? switchover.steps.reduce((end, { ms }) => end + ms, switchover.startedAt) : 0;
  const hasWaited = waits.some(
    ({ at, clients, proxies: pausing }, i) =>
      clients + pausing > 0 && at > after && (waits[i + 1]?.at ?? now) > now - CHART_SPAN,
  );
  const from = Math.max(now - CHART_SPAN, waits[0]?.at ?? 0);
  const rest =
    total > items.length && `To see all ${counted(total, 'proxy', 'proxies')}, run: pgcm status --verbose`;
  return (
    <Section title="Proxies">
      {total > 5 && (
        <ul class="counts">
          {proxyStates
            .filter((state) => counts[state] > 0)
            .map((state) => (
              <li key={state}>
                <Mark level={states[state][0]} /> <strong>{counts[state].toLocaleString('en')}</strong>{' '}
                {states[state][1]}
              </li>
            ))}
        </ul>
      )}
      <Folded items={items} first={5} list={table} rest={rest} />
      {hasWaited && <WaitChart waits={waits} from={from} to={now} axis="ago" />}
    </Section>
  );
}

function table(proxies: readonly ProxyView[]): VNode {
  return (
    <table>
      <thead>
        <tr>
          <th>Proxy</th>
          <th class="state">State</th>
          <th>Points to</th>
          <th class="number">Waiting</th>
        </tr>
      </thead>
      <tbody>
        {proxies.map(({ id, state, target, waiting, detail }) => (
          <tr key={id}>
            <th scope="row">{id}</th>
            <td>
              <Mark level={states[state][0]} /> {states[state][1]}
              {detail !== '' && <p class="quiet">{detail}</p>}
            </td>
            <td>{target || '–'}</td>
            <td class="number">{waiting}</td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}
