import type { VNode } from 'preact';
import type { EventView, PageView } from '../view.js';
import { Folded, Mark, Section, Time } from './parts.js';

export function Events({ view: { events } }: { readonly view: PageView }): VNode {
  return (
    <Section title="Events">
      {events.length === 0 ? (
        <p class="quiet">None so far.</p>
      ) : (
        <Folded items={events} first={5} list={list} />
      )}
    </Section>
  );
}

function list(events: readonly EventView[]): VNode {
  return (
    <ol class="rows timeline">
      {events.map(({ at, level, title, text }) => (
        <li>
          <Mark level={level} />
          <div>
            <p class="event">
              <strong>{title}</strong> <Time at={at} />
            </p>
            <p class="quiet">{text}</p>
          </div>
        </li>
      ))}
    </ol>
  );
}
