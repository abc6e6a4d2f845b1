import type { ComponentChildren, VNode } from 'preact';
import { useId } from 'preact/hooks';
import type { Level } from '../view.js';

const marks: Readonly<Record<Level, readonly [label: string, path: string]>> = {
  well: ['well', 'M4.5 8.3 7 10.7l4.5-5'],
  busy: ['in progress', 'M8 4v4.3l2.7 1.7'],
  unknown: ['attention', 'M8 4v4.8M8 11.7v.1'],
  problem: ['problem', 'm5.2 5.2 5.6 5.6m0-5.6-5.6 5.6'],
};

/** Shows a level by its shape, so that nobody depends on the colour. */
export function Mark({ level }: { readonly level: Level }): VNode {
  const [label, path] = marks[level];
  return (
    <svg class={`mark ${level}`} viewBox="0 0 16 16" role="img" aria-label={label}>
      <rect width="16" height="16" rx={level === 'problem' ? 2 : 8} />
      <path d={path} />
    </svg>
  );
}

interface SectionProps {
  readonly title: string;
  readonly children: ComponentChildren;
}

export function Section({ title, children }: SectionProps): VNode {
  const id = useId();
  return (
    <section aria-labelledby={id}>
      <h2 id={id}>{title}</h2>
      {children}
    </section>
  );
}

interface FoldedProps<T> {
  readonly items: readonly T[];
  /** How many items are visible at first. */
  readonly first: number;
  readonly list: (items: readonly T[]) => VNode;
  /** What to say about the items that pgcm has not sent. */
  readonly rest?: string | false;
}

/** A list whose end is folded away. */
export function Folded<T>({ items, first, list, rest }: FoldedProps<T>): VNode {
  return (
    <>
      {list(items.slice(0, first))}
      {items.length > first && (
        <details>
          <summary>{items.length - first} more</summary>
          {list(items.slice(first))}
          {rest && <p class="quiet">{rest}</p>}
        </details>
      )}
    </>
  );
}

/** In the viewer's time zone. The date is left out if it is today. */
export function Time({ at }: { readonly at: number | undefined }): VNode {
  const date = new Date(at ?? Number.NaN);
  if (Number.isNaN(date.getTime())) return <>an unknown time</>;
  const isToday = date.toDateString() === new Date().toDateString();
  // The Swedish locale writes dates as ISO 8601 does.
  const text = isToday ? date.toLocaleTimeString('sv') : date.toLocaleString('sv');
  return (
    <time dateTime={date.toISOString()} title={date.toISOString()}>
      {text}
    </time>
  );
}
