// Bugs that the simulation must find. They show that each of its checks can fail.
import { plants as ofTorture, type Edit } from '../torture/plants.js';

const edit = (file: string, find: string, replace: string): Edit => ({
  file: `dist/src/${file}.js`,
  find,
  replace,
});

const shared = ['entitled-before-proof', 'degraded-before-record'];

export const plants: ReadonlyMap<string, readonly Edit[]> = new Map([
  ...ofTorture.filter(({ name }) => shared.includes(name)).map(({ name, edits }) => [name, edits] as const),
  // A proxy resumes its clients before it has the route to the new primary.
  [
    'resumed-before-route',
    [edit('proxy/holding/pause-request-handler', 'return release === undefined || (', 'return true || (')],
  ],
  // A proxy resumes its clients as soon as the switchover has died.
  [
    'resumed-without-probe',
    [edit('proxy/holding/pause-request-handler', '!(await this.#acceptsWrites(signal))', 'false')],
  ],
  // A proxy ends its hold whatever the probe finds.
  [
    'hold-ended-early',
    [
      edit(
        'proxy/holding/hold-watch',
        "if ('why' in finding) {",
        "if ('why' in finding && this.#lost === undefined) {",
      ),
    ],
  ],
  // A pause outlasts its time limit.
  [
    'pause-never-expires',
    [edit('adapters/pgbouncer/pausing/pause-manager', 'void this.#expire(pause)', 'void pause')],
  ],
  // A member publishes the primary of an outdated view.
  [
    'route-from-old-view',
    [
      edit(
        'member/publish/publisher',
        'const expected = revisionOf(before);',
        'const expected = revisionOf(this.published ?? before);',
      ),
      edit(
        'adapters/etcd/stores/cluster/topology-store',
        'const why = refusalOf(next, before) ??',
        'const why = undefined ??',
      ),
    ],
  ],
  // Nobody removes the request of a switchover that has died.
  ['move-left-behind', [edit('daemons/supervise/daemon', 'janitor,\n        ...rejoining', '...rejoining')]],
  // A new primary confirms its promotion although it has been taken out of the record meanwhile.
  [
    'confirmed-without-claim',
    [
      edit(
        'member/act/promotion',
        'if (record.claim?.member !== member ||',
        'if (false && (record.claim?.member !== member ||',
      ),
      edit(
        'member/act/promotion',
        'timeline ||\n            !record.entitled.has(member)) {',
        'timeline)) {',
      ),
    ],
  ],
  // An old primary is never repaired.
  ['never-rewound', [edit('member/observe/stream-check', "? 'differs' : 'fits'", "? 'fits' : 'fits'")]],
]);
