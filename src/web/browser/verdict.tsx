import type { VNode } from 'preact';
import { counted } from '../format.js';
import { formatAge } from '../../domain/spans.js';
import type { MemberView, PageView } from '../view.js';
import { Mark } from './parts.js';

/** The first questions of somebody who was paged: who is the primary, can it fail over, and do clients wait? */
export function Verdict({ view, isStale }: { readonly view: PageView; readonly isStale: boolean }): VNode {
  const { verdict, members, knowsEntitled, primarySince, now } = view;
  const names = (fits: (member: MemberView) => boolean): string =>
    members
      .filter(fits)
      .map(({ name }) => name)
      .join(', ');
  const primary = names(({ role }) => role === 'primary');
  const none = members.every(({ role }) => role === 'unknown') ? 'not known' : 'none';
  return (
    <div class={`banner verdict ${verdict.level}`}>
      <p class="headline" role="status">
        {isStale ? 'Last known: ' : <Mark level={verdict.level} />}
        {verdict.text}
      </p>
      <dl>
        <div>
          <dt>Primary</dt>
          <dd>
            {primary || none}
            {primary !== '' && primarySince !== undefined && (
              <small> for {formatAge(now - primarySince)}</small>
            )}
          </dd>
        </div>
        <div>
          <dt>{knowsEntitled ? 'May be promoted' : 'Synchronous'}</dt>
          <dd>
            {names(({ mayBePromoted, link }) => (knowsEntitled ? mayBePromoted : link === 'sync')) || none}
          </dd>
        </div>
        <div>
          <dt>Clients</dt>
          <dd>{clientsText(view)}</dd>
        </div>
      </dl>
    </div>
  );
}

function clientsText({ proxies }: PageView): string {
  if (proxies === undefined || proxies.total === 0) return 'not known';
  const { counts, waiting } = proxies;
  if (counts.errors > 0) return `errors at ${counted(counts.errors, 'proxy', 'proxies')}`;
  if (waiting > 0) return `${waiting.toLocaleString('en')} waiting`;
  return counts.held + counts.paused > 0 ? 'paused' : 'none waiting';
}
