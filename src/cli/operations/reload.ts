import type { Command } from '../context.js';
import { request, withCluster } from './request.js';

export const run: Command<'reload'> = (context) =>
  withCluster(context, 'reload', (opened) =>
    request(context, opened, { kind: 'reload', summary: 'reload', isForced: context.config.force }),
  );
