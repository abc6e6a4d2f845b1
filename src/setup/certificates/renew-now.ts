import type { System } from '../system.js';

/** Makes this host follow etcd now. This goes through pgcm-renew.service, because systemd never runs it twice at once. */
export async function renewNow(system: Pick<System, 'run' | 'succeeds'>): Promise<void> {
  const unit = 'pgcm-renew.service';
  const state = await system.run('systemctl', ['show', '--property=ActiveState', '--value', unit]);
  // A run that is under way may have read an older state, and `start` would only wait for that run.
  if (state === 'activating') await system.succeeds('systemctl', ['start', unit]);
  // This resets systemd's limit of five starts in 10 s.
  await system.succeeds('systemctl', ['reset-failed', unit]);
  await system.succeeds('systemctl', ['start', unit]);
}
