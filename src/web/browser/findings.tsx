import type { VNode } from 'preact';
import { counted } from '../format.js';
import type { Level, Some, PageView } from '../view.js';
import { Folded, Mark, Section } from './parts.js';

export function Findings({ view }: { readonly view: PageView }): VNode | null {
  const { wrong, unknown } = view.findings;
  const count = wrong.total + unknown.total;
  const lists = (
    <>
      <List findings={wrong} level="problem" />
      <List findings={unknown} level="unknown" />
    </>
  );
  if (count === 0) return null;
  // Members stop and start in every switchover.
  if (view.switchover?.level === 'busy') {
    return (
      <details class="passing">
        <summary>{counted(count, 'finding')} while the primary moves</summary>
        {lists}
      </details>
    );
  }
  return (
    <Section title="What is wrong">
      {lists}
      <Explain view={view} />
    </Section>
  );
}

export function Notes({ view }: { readonly view: PageView }): VNode | null {
  const { wrong, unknown, notes } = view.findings;
  if (notes.total === 0) return null;
  return (
    <Section title="Notes">
      <List findings={notes} />
      {wrong.total + unknown.total === 0 && <Explain view={view} />}
    </Section>
  );
}

function Explain({ view }: { readonly view: PageView }): VNode {
  return <p class="quiet">For the risks and what to do, run: pgcm explain {view.findingKinds.join(' ')}</p>;
}

function List({
  findings,
  level,
}: {
  readonly findings: Some<string>;
  readonly level?: Level;
}): VNode | null {
  const { items, total } = findings;
  if (total === 0) return null;
  const list = (texts: readonly string[]): VNode => (
    <ul class="rows">
      {texts.map((text) => (
        <li>
          {level && <Mark level={level} />}
          <p>{text}</p>
        </li>
      ))}
    </ul>
  );
  const rest = total > items.length && `To see all ${counted(total, 'finding')}, run: pgcm status --verbose`;
  return <Folded items={items} first={4} list={list} rest={rest} />;
}
