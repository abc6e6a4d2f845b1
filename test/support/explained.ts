/** What `pgcm explain` must cover, and the places in the manual that it names. */
import { alertKinds } from '../../src/cli/explain/catalogue.js';
import { findingKinds, rowOf } from '../../src/domain/checks/finding-kinds.js';

/** The kinds that raise an alert of their own, or belong to one of Prometheus. */
export const paging: readonly string[] = [
  ...new Set([
    ...Object.keys(findingKinds).filter((kind) => typeof rowOf(kind).alert === 'string'),
    ...Object.values(alertKinds).flat(),
  ]),
];

export const placesIn = (said: string): readonly { file: string; heading: string }[] =>
  [...said.matchAll(/^ {2}See +(.*)(?:\n +under "(.*)")?/gm)].map(([, file = '', heading = '']) => ({
    file,
    heading,
  }));
