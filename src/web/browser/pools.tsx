import type { VNode } from 'preact';
import type { DatabaseUse } from '../../domain/routing/pool-waits.js';
import type { PageView } from '../view.js';
import { Folded, Section } from './parts.js';

export function Pools({ view: { proxies } }: { readonly view: PageView }): VNode | null {
  if (proxies?.databases === undefined) return null;
  return (
    <Section title="Pools">
      <Folded items={proxies.databases} first={5} list={table} rest="To see each client, run: pgcm clients" />
    </Section>
  );
}

function table(uses: readonly DatabaseUse[]): VNode {
  return (
    <table>
      <thead>
        <tr>
          <th>Database</th>
          <th class="number">Clients</th>
          <th class="number">Waiting</th>
          <th class="number">Backends</th>
        </tr>
      </thead>
      <tbody>
        {uses.map(({ database, clients, waiting, servers }) => (
          <tr key={database}>
            <th scope="row">{database || <span class="quiet">all others</span>}</th>
            <td class="number">{clients}</td>
            <td class="number">{waiting}</td>
            <td class="number">{servers}</td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}
