// Updates everything in docs/ that is generated from the code. Run `npm run build` first.
import { readFileSync, writeFileSync } from 'node:fs';
import { URL } from 'node:url';
import { withRoleCommands } from '../dist/scripts/docs/etcd-roles.js';
import { withFindingWeights } from '../dist/scripts/docs/findings.js';
import { withMetricsTable } from '../dist/scripts/docs/metrics.js';
import { withOptionTables, withOutputTable } from '../dist/scripts/docs/options.js';
import { recordsDocument } from '../dist/scripts/docs/records.js';
import { withVersionTable } from '../dist/scripts/docs/versions.js';

const path = (name) => new URL(`../docs/${name}`, import.meta.url);
const update = (name, change) => writeFileSync(path(name), change(readFileSync(path(name), 'utf8')));

writeFileSync(path('reference/records.md'), recordsDocument());
update('reference/options.md', withOptionTables);
update('install.md', withVersionTable);
update('reference/templates.md', withOutputTable);
update('reference/metrics.md', withMetricsTable);
update('reference/etcd-roles.md', withRoleCommands);
update('reference/findings.md', withFindingWeights);
