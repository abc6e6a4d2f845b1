import type { Playground } from '../../playground/client.js';
import type { HostStatus } from '../../playground/protocol.js';

export interface EtcdMember {
  readonly host: HostStatus;
  readonly id: bigint;
  readonly isLeader: boolean;
}

interface EndpointStatus {
  readonly Endpoint: string;
  readonly Status: { readonly header: { readonly member_id: string }; readonly leader: string };
}

/** Lists the etcd members, one per Postgres host. Throws if one of them does not answer. */
export async function etcdMembers(playground: Playground): Promise<readonly EtcdMember[]> {
  const hosts = await playground.hosts('postgres');
  const text = await etcdctl(playground, hosts, 'endpoint', 'status', '-w', 'json');
  // The ids are 64-bit numbers, which JSON.parse would round. So read them as text.
  const answers = JSON.parse(text.replace(/":(\d+)/g, '":"$1"')) as readonly EndpointStatus[];
  return hosts.flatMap((host) =>
    answers
      .filter(({ Endpoint }) => new URL(Endpoint).hostname === host.address)
      .map(({ Status: { header, leader } }) => ({
        ...{ host, id: BigInt(header.member_id), isLeader: header.member_id === leader },
      })),
  );
}

/** Makes the etcd member on `host` the leader of etcd. */
export async function leadOn(playground: Playground, host: HostStatus): Promise<void> {
  const members = await etcdMembers(playground);
  const wanted = members.find((member) => member.host.name === host.name);
  const leader = members.find(({ isLeader }) => isLeader);
  if (wanted === undefined || leader === undefined)
    throw new Error(`etcd has no leader, or no member on ${host.name}`);
  if (wanted !== leader) await etcdctl(playground, [leader.host], 'move-leader', wanted.id.toString(16));
}

async function etcdctl(
  playground: Playground,
  members: readonly HostStatus[],
  ...args: readonly string[]
): Promise<string> {
  const command = [...playground.etcdctl(members), ...args];
  const { status, stdout, stderr } = await playground.exec('client01', command);
  if (status === 0) return stdout;
  throw new Error(`etcdctl ${args.join(' ')} on client01 exited with status ${status}: ${stderr.trim()}`);
}
