import { render, type VNode } from 'preact';
import { useEffect } from 'preact/hooks';
import { formatAge } from '../../domain/spans.js';
import type { PageView } from '../view.js';
import { Backups } from './backups.js';
import { Events } from './events.js';
import { Findings, Notes } from './findings.js';
import { Members } from './members.js';
import { Operations } from './operations.js';
import { Mark } from './parts.js';
import { usePolled } from './poll.js';
import { Pools } from './pools.js';
import { Proxies } from './proxies.js';
import { Switchover } from './switchover.js';
import { Verdict } from './verdict.js';

/** To add a section, give `PageView` a field, fill it in collecting/compose.ts, and add a line here. */
function Sections({ view }: { readonly view: PageView }): VNode {
  return (
    <>
      <Findings view={view} />
      <Members view={view} />
      <div class="columns">
        <div>
          <Operations view={view} />
          <Switchover view={view} />
          <Backups view={view} />
          <Notes view={view} />
        </div>
        <div>
          <Proxies view={view} />
          <Pools view={view} />
          <Events view={view} />
        </div>
      </div>
    </>
  );
}

function Page(): VNode {
  const { view, age, stale } = usePolled();
  const title = `${stale === '' ? (view?.verdict.text ?? 'Checking') : 'Stale data'} · pgcm`;
  useEffect(() => void (document.title = title), [title]);
  return (
    <>
      <header>
        <h1>pgcm</h1>
        {view && (
          <p class="quiet">
            seen from {view.host} · checked {formatAge(age)} ago
          </p>
        )}
      </header>
      <main class={stale === '' ? undefined : 'stale'}>
        {stale !== '' && (
          <div class="banner unknown">
            <p class="headline" role="alert">
              <Mark level="unknown" /> {view === undefined ? 'There is no data' : 'This data is stale'}
            </p>
            <p>
              {stale}. {view && `The page shows the cluster as it was ${formatAge(age)} ago. `}
              Open the page of another member, or run <code>pgcm status</code>
            </p>
          </div>
        )}
        {view === undefined && stale === '' && <p role="status">Checking the cluster…</p>}
        {view && (
          <div class="data">
            <Verdict view={view} isStale={stale !== ''} />
            <Sections view={view} />
          </div>
        )}
      </main>
    </>
  );
}

render(<Page />, document.getElementById('page') ?? document.body);
