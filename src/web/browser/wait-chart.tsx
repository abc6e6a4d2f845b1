import type { VNode } from 'preact';
import { useLayoutEffect, useRef } from 'preact/hooks';
import uPlot from 'uplot';
import { counted } from '../format.js';
import type { WaitSample } from '../view.js';

interface Props {
  readonly waits: readonly WaitSample[];
  readonly from: number;
  readonly to: number;
  /** Whether the seconds count from the beginning, or back from the end. */
  readonly axis: 'elapsed' | 'ago';
}

/** The same margins as the bars of the steps in sections.css, so that both share the axis of time. */
const [LEFT, RIGHT] = [84, 64];
const HEIGHT = 130;

/** The waiting clients over time. The time in which proxies hold clients back is shaded. */
export function WaitChart({ waits, from, to, axis }: Props): VNode {
  const box = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | undefined>(undefined);
  const samples = within(waits, from, to);
  useLayoutEffect(() => {
    const element = box.current;
    if (element === null) return undefined;
    const made = new uPlot(optionsFor(element), [[], [], []], element);
    const observer = new ResizeObserver(() => made.setSize({ width: element.clientWidth, height: HEIGHT }));
    observer.observe(element);
    plot.current = made;
    return () => {
      observer.disconnect();
      made.destroy();
    };
  }, []);
  useLayoutEffect(() => {
    plot.current?.setData([
      samples.map(({ at }) => (at - (axis === 'elapsed' ? from : to)) / 1_000),
      samples.map(({ proxies }) => Math.min(1, proxies)),
      samples.map(({ clients }) => clients),
    ]);
  });
  const most = Math.max(0, ...samples.map(({ clients }) => clients));
  return (
    <figure>
      <figcaption>
        <strong>Waiting clients</strong>{' '}
        <span class="quiet">up to {counted(most, 'client')} reported; shaded: paused</span>
      </figcaption>
      <div ref={box} class="chart" />
    </figure>
  );
}

/** The samples of a time span, with one more at each end. */
function within(waits: readonly WaitSample[], from: number, to: number): readonly WaitSample[] {
  const first = waits.findLast(({ at }) => at <= from) ?? { clients: 0, proxies: 0 };
  const samples = [{ ...first, at: from }, ...waits.filter(({ at }) => at > from && at < to)];
  return [...samples, { ...(samples.at(-1) ?? first), at: to }];
}

function optionsFor(element: HTMLElement): uPlot.Options {
  // Looked up for each drawing, because the viewer can switch to dark mode.
  const colour = (name: string) => (): string => getComputedStyle(element).getPropertyValue(name);
  const axis = {
    stroke: colour('--quiet'),
    ticks: { show: false },
    grid: { stroke: colour('--line'), width: 1 },
  };
  const paths = uPlot.paths.stepped?.({ align: 1 });
  const steps = { ...(paths && { paths }), points: { show: false } };
  return {
    width: element.clientWidth,
    height: HEIGHT,
    padding: [10, RIGHT, 0, 0],
    legend: { show: false },
    cursor: { show: false },
    scales: {
      x: { time: false },
      y: { range: (_plot, _least, most) => [0, Math.max(2, most * 1.1)] },
      paused: { range: [0, 1] },
    },
    axes: [
      { ...axis, size: 24, space: 60, values: (_, ticks) => ticks.map((tick) => `${tick} s`) },
      {
        ...axis,
        size: LEFT,
        space: 24,
        incrs: [0, 1, 2, 3, 4, 5, 6].flatMap((n) => [1, 2, 5].map((m) => m * 10 ** n)),
      },
    ],
    series: [
      {},
      { ...steps, scale: 'paused', width: 0, fill: colour('--shade') },
      { ...steps, width: 2, stroke: colour('--busy') },
    ],
  };
}
