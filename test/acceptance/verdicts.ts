import assert from 'node:assert/strict';
import { isDeepStrictEqual } from 'node:util';
import type { Hosts } from '../../playground/hosts/hosts.js';
import type { ReadmeHost } from '../../playground/hosts/installed.js';
import { clusterStatus } from '../../src/cli/text/json.js';
import type { PageAnswer } from '../../src/web/view.js';
import { eventually } from '../support/eventually.js';

/** Waits until `pgcm status`, the web page and the metrics of this host have the same problems. Each looks at its own pace. */
export async function untilAllAgree(hosts: Hosts, on: ReadmeHost): Promise<void> {
  const get = (path: string): Promise<string> =>
    hosts.check(on, '/usr/lib/pgcm/bin/node', {
      input: `fetch('http://127.0.0.1:8632/${path}').then((one) => one.text()).then(console.log)`,
    });
  let [actual, expected]: object[] = [];
  const agree = async (): Promise<boolean> => {
    const { stdout } = await hosts.run(on, 'pgcm status --json');
    const { well, verdict, findings } = clusterStatus.parse(Buffer.from(stdout), 'status');
    const [{ view }, metrics] = [JSON.parse(await get('page/state')) as PageAnswer, await get('metrics')];
    const samples = [
      ...metrics.matchAll(/^pgcm_findings\{kind="(.*)",level="(?:problem|unknown)".* (\d+)$/gm),
    ];
    actual = {
      page: [view?.verdict.level, view?.causes.total],
      well: /^pgcm_cluster_well (.)/m.exec(metrics)?.[1],
      kinds: samples.flatMap(([, kind = '', count]) => Array<string>(Number(count)).fill(kind)).sort(),
    };
    expected = {
      page: [
        verdict.level,
        verdict.causes.filter(({ findings: [first = 0] }) => findings[first]?.level !== 'note').length,
      ],
      well: well ? '1' : '0',
      kinds: findings.flatMap(({ kind, level }) => (level === 'note' ? [] : kind)).sort(),
    };
    return isDeepStrictEqual(actual, expected);
  };
  await eventually(agree, { limit: 90_000, every: 2_000 }).catch((error: unknown) => {
    assert.deepEqual(actual, expected);
    throw error;
  });
}
