import { PgcmError } from '../../domain/errors.js';
import { onOff } from '../../domain/operations/spec-changes.js';
import { EMPTY_SPEC, memberIn } from '../../domain/operations/spec.js';
import type { Command } from '../context.js';
import { propose } from './propose.js';
import { requireMembers, withCluster } from './request.js';
import { assignment, withAttribute, withSortOrder } from './spec-edits.js';
import { columns } from '../text/format.js';

const USAGE =
  'usage: pgcm member list, or pgcm member set NAME [priority=0..100] [zone=ZONE] [readers=on|off] [sort-order=any|same]';

export const run: Command<'member'> = async (context) => {
  const { config, stdout, words: [action = 'list', member, ...words] = [] } = context;
  const pairs = words.map(assignment);
  const isSet = action === 'set' && pairs.length > 0 && pairs.every(([, value]) => value !== undefined);
  if (member === undefined ? action !== 'list' : !isSet) throw new PgcmError('usage', USAGE);
  return withCluster(context, 'members', async (opened) => {
    const { known } = opened;
    if (member !== undefined) {
      requireMembers(known, [member]);
      const spec = pairs.reduce(
        (one, [name, value = '']) =>
          name === 'sort-order'
            ? withSortOrder(one, member, value, known.sortOrder)
            : withAttribute(one, member, name, value),
        known.spec ?? EMPTY_SPEC,
      );
      const summary = `member set ${member} ${words.join(' ')}`;
      return propose(context, opened, {
        spec,
        summary,
        isForced: config.force,
        restartsFor: 'none',
        switchoverOptions: {},
      });
    }
    const members = known.members.map(({ name }) => memberIn(known.spec, name));
    const rows = members.map((one) => [
      one.name,
      String(one.priority),
      one.zone || '-',
      onOff(one.readers),
      onOff(one.maintenance),
    ]);
    const lines = columns(['MEMBER', 'PRIORITY', 'ZONE', 'READERS', 'MAINTENANCE'], rows);
    stdout.write(`${config.json ? JSON.stringify({ members }) : lines.join('\n')}\n`);
    return 0;
  });
};
