import type { VNode } from 'preact';
import { counted } from '../format.js';
import { formatAge } from '../../domain/spans.js';
import type { PageView } from '../view.js';
import { Mark, Section, Time } from './parts.js';

export function Backups({ view: { backups, now } }: { readonly view: PageView }): VNode | null {
  if (backups === undefined) return null;
  const { location, count, ranges, primaryTime, jobs } = backups;
  const present = primaryTime === undefined ? now : Date.parse(primaryTime);
  const ages = [
    ['Last backup', backups.backedUpAt],
    ['Last archived WAL', backups.archivedAt],
    ['Last verified restore', backups.verifiedAt],
  ] as const;
  return (
    <Section title="Backups">
      <dl class="ages">
        {ages.map(([name, time]) => (
          <div key={name}>
            <dt class="quiet">{name}</dt>
            <dd>{time === undefined ? 'never' : `${formatAge(present - Date.parse(time))} ago`}</dd>
          </div>
        ))}
      </dl>
      {jobs.map((job) => (
        <p>
          <Mark level="busy" /> {job}
        </p>
      ))}
      <p class="quiet">
        {counted(count, 'backup')} in {location}
        {ranges.map(({ from, to }) => (
          <>
            {' '}
            · restorable from <Time at={Date.parse(from)} /> to <Time at={Date.parse(to)} />
          </>
        ))}
      </p>
    </Section>
  );
}
