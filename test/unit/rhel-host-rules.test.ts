import assert from 'node:assert/strict';
import { it } from 'node:test';
import { blockedTraffic, type Traffic } from '../../src/setup/rhel/firewalld.js';
import { requireFreeKeepalived } from '../../src/setup/rhel/selinux.js';

/** A zone as firewall-cmd prints it. */
function zone(
  name: string,
  fields: Readonly<Record<string, string>> = {},
  ...rules: readonly string[]
): string {
  const usual = { target: 'default', interfaces: '', sources: '', services: 'ssh', ports: '', protocols: '' };
  const lines = Object.entries({ ...usual, 'source-ports': '5432/tcp', ...fields }).map(
    ([label, value]) => `  ${label}: ${value}\n`,
  );
  return `${name} (active)\n${lines.join('')}  rich rules: \n${rules.map((rule) => `\trule family="ipv4" ${rule}\n`).join('')}\n`;
}

const SERVICES: Readonly<Record<string, string>> = { ssh: '22/tcp', postgresql: '5432/tcp' };

async function blocked(now: string, permanent = now): Promise<readonly Traffic[]> {
  const run = (_: string, args: readonly string[]): Promise<string> => {
    const [flag, service = ''] = args.at(-1)?.split('=') ?? [];
    if (flag === '--info-service')
      return Promise.resolve(`${service}\n  ports: ${SERVICES[service]}\n  protocols: `);
    if (flag === '--get-default-zone') return Promise.resolve('public');
    return Promise.resolve(args.includes('--permanent') ? permanent : now);
  };
  const succeeds = (): Promise<boolean> => Promise.resolve(true);
  return (await blockedTraffic({ run, succeeds }, 'eth0', [5432, 2380, 'vrrp'])).blocked;
}

const ALL = [5432, 2380, 'vrrp'];
const FROM = 'source address="10.0.0.0/24"';

it('firewalld admits by port, range, service, protocol, rule or target', async () => {
  assert.deepEqual(await blocked(zone('public')), ALL);
  assert.deepEqual(await blocked(zone('public', { ports: '2379-2380/tcp 5432/udp' })), [5432, 'vrrp']);
  assert.deepEqual(await blocked(zone('public', { services: 'ssh postgresql', protocols: 'vrrp' })), [2380]);
  const rules = [
    `${FROM} port port="2380" protocol="tcp" accept`,
    `${FROM} service name="postgresql" accept`,
  ];
  assert.deepEqual(await blocked(zone('public', {}, ...rules)), ['vrrp']);
  assert.deepEqual(await blocked(zone('public', {}, `${FROM} port port="2380" protocol="tcp" reject`)), ALL);
  assert.deepEqual(await blocked(zone('public', {}, `${FROM} accept`)), []);
  assert.deepEqual(
    await blocked(zone('public') + zone('trusted', { target: 'ACCEPT', sources: '10.0.0.0/24' })),
    [],
  );
});

it('the zone of another interface does not count, nor does a port that a reboot closes', async () => {
  const open = { target: 'ACCEPT' };
  assert.deepEqual(await blocked(zone('public') + zone('docker', { ...open, interfaces: 'docker0' })), ALL);
  assert.deepEqual(await blocked(zone('public', open) + zone('work', { interfaces: 'eth0' })), ALL);
  assert.deepEqual(await blocked(zone('public', open), zone('public')), ALL);
  assert.deepEqual(await blocked(zone('public'), zone('public', open)), ALL);
});

it('a virtual address is refused only while SELinux confines keepalived', async () => {
  const check = (mode: string | undefined, modules = 'keepalived'): Promise<void> =>
    requireFreeKeepalived({
      run: (program) =>
        mode === undefined
          ? Promise.reject(new Error('not installed'))
          : Promise.resolve(program === 'getenforce' ? mode : modules),
    });
  await assert.rejects(check('Enforcing'), { code: 'refused' });
  await check('Enforcing', 'keepalived\npermissive_keepalived_t');
  await check('Permissive');
  await check(undefined);
});
