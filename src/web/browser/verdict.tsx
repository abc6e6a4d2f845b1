import type { VNode } from 'preact';
import { counted } from '../format.js';
import { formatAge } from '../../domain/spans.js';
import type { MemberView, PageView } from '../view.js';
import { Mark } from './parts.js';

/** The first questions of somebody who was paged: who is the primary, can it fail over, and do clients wait? */
export function Verdict({ view, isStale }: { readonly view: PageView; readonly isStale: boolean }): VNode {
  const { verdict, answers, members, knowsEntitled, primarySince, now } = view;
  const names = (fits: (member: MemberView) => boolean): string =>
    members
      .filter(fits)
      .map(({ name }) => name)
      .join(', ');
  const primary = names(({ role }) => role === 'primary');
  const none = answers[0]?.level === 'unknown' ? 'not known' : 'none';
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
      <dl class="answers">
        {answers.map(({ label, level, text }) => (
          <div class={level}>
            <dt>{label}</dt>
            <dd>{text}</dd>
          </div>
        ))}
      </dl>
    </div>
  );
}

function clientsText({ proxies }: PageView): string {
  if (proxies === undefined || proxies.total === 0) return 'not known';
  const { counts, waiting } = proxies;
  if (counts.errors > 0) return `errors at ${counted(counts.errors, 'proxy', 'proxies')}`;
  if (waiting > 0) return `${waiting.toLocaleString('en')} waiting`;
  if (counts.held + counts.paused > 0) return 'paused';
  // A PgBouncer that hangs cannot count its clients.
  return counts.failing + counts.gone > 0 ? 'not known' : 'none waiting';
}
