/** The current value of a metric. */
export interface Sample {
  readonly value: number;
  readonly labels?: Readonly<Record<string, string>>;
}

/**
 * A metric, declared next to the code that it measures. `read` is called on every Prometheus scrape.
 */
export interface Metric {
  /** Begins with `pgcm_`. If the value has a unit, the name contains this unit, for example `seconds`. */
  readonly name: string;
  readonly type: 'gauge' | 'counter';
  readonly help: string;
  readonly labels: readonly string[];
  /** Returns no sample if the value is not known. */
  readonly read: () => readonly Sample[];
}

type Value = number | boolean | undefined;

/** A gauge without labels. Booleans are exported as 1 or 0. */
export function gauge(name: string, help: string, read: () => Value): Metric {
  return { name, type: 'gauge', help, labels: [], read: () => samplesOf(read()) };
}

/** A number that only increases while the process runs. */
export function counter(name: string, help: string, read: () => Value): Metric {
  return { ...gauge(name, help, read), type: 'counter' };
}

/** A gauge with a label. It has one sample for each value of the label. */
export function gaugeBy(
  label: string,
  name: string,
  help: string,
  read: () => Iterable<readonly [label: string, value: Value]>,
): Metric {
  const samples = (): readonly Sample[] =>
    [...read()].flatMap(([text, value]) =>
      samplesOf(value).map((sample) => ({ ...sample, labels: { [label]: text } })),
    );
  return { name, type: 'gauge', help, labels: [label], read: samples };
}

export function counterBy(...args: Parameters<typeof gaugeBy>): Metric {
  return { ...gaugeBy(...args), type: 'counter' };
}

function samplesOf(value: Value): readonly Sample[] {
  return value === undefined ? [] : [{ value: Number(value) }];
}
