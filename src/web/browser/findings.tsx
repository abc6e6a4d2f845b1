import type { VNode } from 'preact';
import { counted } from '../format.js';
import type { CauseView, Some, PageView } from '../view.js';
import { Folded, Mark, Section } from './parts.js';

export function Findings({ view: { causes, verdict } }: { readonly view: PageView }): VNode | null {
  const title =
    verdict.level === 'busy'
      ? 'Meanwhile'
      : verdict.level === 'unknown'
        ? 'What is not known'
        : 'What is wrong';
  return <Causes title={title} causes={causes} />;
}

export function Notes({ view }: { readonly view: PageView }): VNode | null {
  return <Causes title="Notes" causes={view.notes} />;
}

function Causes({
  title,
  causes: { items, total },
}: {
  readonly title: string;
  readonly causes: Some<CauseView>;
}): VNode | null {
  if (total === 0) return null;
  const list = (some: readonly CauseView[]): VNode => (
    <ul class="rows">
      {some.map(({ level, kind, text, wayOut, consequences }) => (
        <li>
          {level && <Mark level={level} />}
          <div>
            <p>{text}</p>
            {wayOut !== '' && <p>Next: {wayOut}</p>}
            {consequences.map((one) => (
              <p class="quiet">Also: {one}</p>
            ))}
            <p class="quiet">Help: pgcm explain {kind}</p>
          </div>
        </li>
      ))}
    </ul>
  );
  const rest = total > items.length && `To see all ${counted(total, 'finding')}, run: pgcm status --verbose`;
  return (
    <Section title={title}>
      <Folded items={items} first={4} list={list} rest={rest} />
    </Section>
  );
}
