import type { VNode } from 'preact';
import { counted } from '../format.js';
import type { MemberView, ProxiesView, PageView } from '../view.js';
import { Mark, Section } from './parts.js';

const linkTexts = {
  sync: 'synchronous',
  async: 'asynchronous',
  none: 'no WAL',
  unknown: 'not known',
} as const;

/** The way of a write: from the proxies to the primary, and on to the standbys. */
export function Members({ view: { members, proxies, answers } }: { readonly view: PageView }): VNode {
  const primaries = members.filter(({ role }) => role === 'primary');
  const others = members.filter(({ role }) => role !== 'primary');
  const isUnknown = primaries.length === 0 && answers[0]?.level === 'unknown';
  const [line, text] = isUnknown ? ['unknown', 'not known'] : clientLink(proxies, primaries.length > 0);
  return (
    <Section title="Members">
      <div class="diagram">
        <Clients proxies={proxies} />
        <div class={`link ${line}`}>
          <span>{text}</span>
        </div>
        <div class="primaries">
          {primaries.map((member) => (
            <Member key={member.name} member={member} />
          ))}
          {primaries.length === 0 && (
            <div class="card vacant">
              {members.length === 0 ? 'Members not known' : isUnknown ? 'Primary not known' : 'No primary'}
            </div>
          )}
        </div>
        <ul class="standbys">
          {others.map((member) => (
            <li key={member.name}>
              <div class={`link ${member.link}`}>
                <span>{linkTexts[member.link]}</span>{' '}
                {member.lag !== undefined && member.link !== 'none' && <span>lag {member.lag}</span>}
              </div>
              <Member member={member} />
            </li>
          ))}
        </ul>
      </div>
    </Section>
  );
}

function clientLink(proxies: ProxiesView | undefined, hasPrimary: boolean): readonly [string, string] {
  if (proxies === undefined || proxies.total === 0) return ['unknown', ''];
  const { errors, held, paused, serving } = proxies.counts;
  const some = serving > 0 && hasPrimary ? 'partly ' : '';
  if (errors > 0) return ['none', `${some}failing`];
  if (held > 0) return ['none', `${some}held`];
  if (paused > 0) return ['paused', `${some}paused`];
  return serving > 0 && hasPrimary ? ['sync', 'queries'] : ['none', 'no queries'];
}

function Clients({ proxies }: { readonly proxies: ProxiesView | undefined }): VNode {
  return (
    <div class="card clients">
      <h3>{proxies === undefined ? 'Proxies' : counted(proxies.total, 'proxy', 'proxies')}</h3>
      <p class="quiet">
        {proxies === undefined ? 'not known' : `${counted(proxies.waiting, 'client')} waiting`}
      </p>
    </div>
  );
}

function Member({ member }: { readonly member: MemberView }): VNode {
  const { name, role, level, address, zone, timeline, mayBePromoted, maintenance, doing } = member;
  const facts = [address, zone && `zone ${zone}`, timeline === undefined ? '' : `timeline ${timeline}`];
  return (
    <article class={`card member ${level} is-${role}`} aria-label={name}>
      <h3>
        <Mark level={level} /> <span>{name}</span> <span class="role">{role}</span>
      </h3>
      <p class="quiet facts">{facts.map((fact) => fact !== '' && <span>{fact} </span>)}</p>
      {mayBePromoted && <p>may be promoted</p>}
      {maintenance && <p>in maintenance</p>}
      {doing !== '' && <p>{doing}</p>}
    </article>
  );
}
