import type { VNode } from 'preact';
import { formatElapsed } from '../format.js';
import type { PageView } from '../view.js';
import { Mark, Section, Time } from './parts.js';
import { WaitChart } from './wait-chart.js';

export function Switchover({ view: { switchover, waits } }: { readonly view: PageView }): VNode | null {
  if (switchover === undefined) return null;
  const { level, state, from, to, startedAt, steps, summary, message } = switchover;
  const lengthOf = (count: number): number => steps.slice(0, count).reduce((sum, { ms }) => sum + ms, 0);
  const length = Math.max(1, lengthOf(steps.length));
  const percent = (ms: number): string => `${(100 * ms) / length}%`;
  const isRunning = state === 'running';
  // pgcm counts waiting clients only while somebody looks.
  const wasWatched = (waits[0]?.at ?? Infinity) < startedAt + length;
  return (
    <Section title={level === 'busy' ? 'Switchover' : 'Last switchover'}>
      <p class="lead">
        <Mark level={level} />
        <strong>{`${from && `from ${from}`}${to && ` to ${to}`}${(from || to) && ': '}${state}`}</strong>
      </p>
      <p class="quiet">
        <Time at={startedAt} /> · {formatElapsed(length)}
      </p>
      {summary !== '' && <p class="quiet">{summary}</p>}
      {message !== '' && <p>{message}</p>}
      <ol class="steps" aria-label="Steps">
        {steps.map(({ name, ms, error }, i) => (
          <li class={error !== '' ? 'problem' : isRunning && i === steps.length - 1 ? 'current' : undefined}>
            <span>{name}</span>
            <span class="track">
              <span class="bar" style={{ left: percent(lengthOf(i)), width: percent(ms) }} />
            </span>
            <span class="number">{formatElapsed(ms)}</span>
            {error !== '' && <p>failed: {error}</p>}
          </li>
        ))}
      </ol>
      {wasWatched && <WaitChart waits={waits} from={startedAt} to={startedAt + length} axis="elapsed" />}
    </Section>
  );
}
