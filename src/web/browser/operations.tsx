import type { VNode } from 'preact';
import type { PageView } from '../view.js';
import { Mark, Section, Time } from './parts.js';

export function Operations({ view: { operations } }: { readonly view: PageView }): VNode | null {
  if (operations.length === 0) return null;
  return (
    <Section title="Operations">
      <ul class="rows">
        {operations.map(({ id, summary, by, dueAt, steps, waitsFor }) => (
          <li key={id}>
            <Mark level="busy" />
            <div>
              <strong>{summary}</strong>
              <p class="quiet">
                {dueAt === undefined ? (
                  'running'
                ) : (
                  <>
                    due at <Time at={dueAt} />
                  </>
                )}{' '}
                · for {by}
              </p>
              {steps.length > 0 && (
                <ol class="progress">
                  {steps.map((step) => (
                    <li>{step}</li>
                  ))}
                </ol>
              )}
              {waitsFor !== '' && <p>Waiting: {waitsFor}</p>}
              <p class="quiet">
                To cancel it, run <code>pgcm cancel {id}</code>
              </p>
            </div>
          </li>
        ))}
      </ul>
    </Section>
  );
}
