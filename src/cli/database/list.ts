import { isSecondLogin, liveLogins } from '../../adapters/postgres/databases/plans.js';
import { networksOfService } from '../../adapters/postgres/databases/rules.js';
import { secondLoginOf } from '../../domain/cluster/services.js';
import { proxyRegistry } from '../../daemons/parts.js';
import { poolRulesOf, poolSizeOf } from '../../domain/operations/spec-pools.js';
import { roundedSize } from '../../domain/sizes.js';
import { shellWord } from '../../util/text/shell-word.js';
import { modeOf } from '../pool-mode/modes.js';
import { columns, plain } from '../text/format.js';
import { specOf, surveyPrimary, type DatabaseRun } from './cluster.js';
import { databaseList } from './results.js';

export async function list(run: DatabaseRun): Promise<number> {
  const { config, stdout } = run.context;
  const [survey, spec] = await Promise.all([surveyPrimary(run, true), specOf(run)]);
  const { proxies } = await proxyRegistry(run.etcd, config, run.context.log).list(run.context.signal);
  const rules = poolRulesOf(spec.pools);
  const roles = new Map(survey.roles.map((role) => [role.name, role]));
  const secondOf = (name: string) =>
    [roles.get(secondLoginOf(name))].find((one) => one && isSecondLogin(one));
  const loginsOf = (name: string): readonly string[] => {
    const first = roles.get(name);
    return first === undefined ? [] : liveLogins({ first, second: secondOf(name) }).map((one) => one.name);
  };
  const databases = survey.databases
    .filter(({ isTemplate }) => !isTemplate)
    .map(({ name, bytes, owner, isOpen, roles: granted }) => ({
      name,
      size: bytes ?? 0,
      owner,
      isOpen,
      logins: granted
        .filter((role) => !role.startsWith('pgcm') && roles.get(role)?.isSystem === false)
        .flatMap(loginsOf),
      poolMode: modeOf(rules, proxies, name),
      poolSize: poolSizeOf(spec, name),
      networks: networksOfService(spec.hba, name),
    }));
  const secondLogins = survey.roles
    .filter(({ name }) => secondOf(name) !== undefined)
    .map(({ name }) => ({ role: name, second: secondLoginOf(name), withPassword: loginsOf(name) }));
  if (config.json) {
    stdout.write(`${databaseList.serialise({ databases, secondLogins })}\n`);
    return 0;
  }
  const withPool = (role: string): string => {
    const size = spec.pools?.[`role.${role}.pool-size`];
    return size === undefined ? role : `${role} (pool ${size})`;
  };
  const rows = databases.map(({ name, size, poolMode, poolSize, networks, logins, isOpen }) =>
    [
      name,
      roundedSize(size),
      poolMode === 'session' ? 'sessions' : String(poolSize),
      networks.join(', ') || '-',
      [...logins.map(withPool), ...(isOpen ? ['PUBLIC'] : [])].join(', ') || '-',
    ].map(plain),
  );
  const unfinished = secondLogins.flatMap(({ withPassword: [newer, older] }) =>
    older === undefined
      ? []
      : plain(`Once all clients of ${older} use ${newer}, run: pgcm database retire ${shellWord(older)}`),
  );
  const table = columns(['DATABASE', 'SIZE', 'POOL', 'NETWORKS', 'MAY CONNECT'], rows);
  stdout.write(`${[...table, ...(unfinished.length > 0 ? [''] : []), ...unfinished].join('\n')}\n`);
  return 0;
}
