import { choice, integer, majorVersion, secret, text } from '../kinds.js';
import { withCanonicalHost, clientAddress, hostText, optionalAddress } from '../network-kinds.js';
import { commandNames, looking } from './commands.js';
import { byCommand, option, pemFile, passwordFile, optionalPath, toggle, optionalSet } from './declare.js';

/** The options of every command, and those of the installation. */
export const generalOptions = {
  'config-file': optionalPath({
    commands: commandNames,
    explain:
      'A TOML file with options. The file may contain the options of all commands. Flags and environment ' +
      'variables override the file. By default, pgcm reads /etc/pgcm/config.toml if it exists.',
  }),
  'log-format': option({
    kind: choice('auto', 'logfmt', 'json'),
    default: 'auto',
    commands: commandNames,
    explain:
      'The format of log lines on stderr. With "auto", pgcm writes logfmt if stderr is a terminal, and ' +
      'JSON otherwise.',
  }),

  via: option({
    kind: withCanonicalHost(hostText('allowed')),
    default: '',
    commands: ['join', 'move-in'],
    explain:
      'The name or address of the database host on which the token was created. Pass it as a positional ' +
      'argument: pgcm join HOST.',
  }),
  token: option({
    kind: { ...secret(), label: 'TOKEN' },
    default: '',
    commands: ['join', 'move-in'],
    usuallyAsFlag: true,
    explain:
      'The token from pgcm init, token or move-in. It allows this host to join. Other users can read a flag until pgcm has started, so prefer token-file.',
  }),
  'token-file': option({
    ...passwordFile('token', ['join', 'move-in']),
    isWholeText: true,
    explain: 'A file with the token, or with the output of pgcm token.',
  }),
  app: toggle({
    commands: ['join', 'token'],
    ...byCommand({
      join: 'Joins as an application host, which runs PgBouncer but no PostgreSQL.',
      token: 'The new token admits only application hosts.',
    }),
  }),
  witness: toggle({
    commands: ['join'],
    explain:
      'Joins as a witness, which runs only etcd. With it, two database hosts survive the loss of any one host. ' +
      'It needs the token for database hosts.',
  }),
  hosts: option({
    kind: integer(1, 1_000),
    default: 1,
    commands: ['token'],
    explain: 'How many hosts may join with the new token.',
  }),
  roles: optionalSet(text({ empty: 'refused' }, 'ROLE'), {
    commands: ['token'],
    explain:
      'With app: the roles that the new hosts serve. * stands for all ordinary roles, which they get without this ' +
      'option. A privileged role must be named. To change the list later, run: pgcm roles HOST ROLE...',
  }),

  existing: optionalPath({
    commands: ['init'],
    explain:
      'The data directory of a running PostgreSQL, for example /var/lib/postgresql/17/main. pgcm takes ' +
      'control of this database, and keeps its data, settings and clients. If not set, pgcm creates a new ' +
      'database.',
  }),
  'postgres-version': option({
    kind: majorVersion(),
    default: '',
    commands: ['init', 'follow'],
    explain:
      'The major version of PostgreSQL for a new database, such as 18. If not set: the newest installed server.',
  }),
  'replace-certificate': toggle({
    commands: ['init', 'move-in'],
    explain:
      "In a takeover: lets pgcm replace a certificate of the server that the cluster's CA has not signed. " +
      'Clients that verify the certificate then need /etc/pgcm/tls/ca.crt.',
  }),
  follow: toggle({
    commands: ['init', 'move-back'],
    explain:
      'For init with from-backup: makes this host a follower, which keeps replaying the archive. It counts only as a flag. ' +
      'For move-back: takes this host back only if the way back begins on another one. `pgcm move-in` runs this in the background until ' +
      'a standby has joined.',
  }),
  listen: optionalSet(clientAddress(), {
    commands: ['init', 'join', 'proxy'],
    explain:
      'The IP addresses on which this host serves clients besides localhost, or * for all. They need not exist yet. ' +
      'Without this, a database host serves all addresses, and an application host only localhost. pgcm proxy answers ' +
      'the health checks of a load balancer there, on port 8634. Editing the file moves only these checks. To move ' +
      'PgBouncer too, run: pgcm listen ADDRESS.',
  }),
  vip: option({
    kind: optionalAddress(),
    default: '',
    commands: ['init', 'show-uri', ...looking, 'vip'],
    explain:
      'A virtual IP address for clients without a PgBouncer of their own. One database host at a time has this ' +
      'address. It must be unused, and in the subnet of the database hosts. Needs the package keepalived. pgcm ' +
      'keeps this option up to date in the configuration file of each host. To change it, run: pgcm vip ADDRESS.',
  }),
  'vip-address': option({
    kind: optionalAddress(),
    default: '',
    commands: ['vip'],
    explain: 'The new virtual address. Pass it as a positional argument: pgcm vip ADDRESS.',
  }),
  remove: toggle({
    commands: ['vip', 'certificates'],
    ...byCommand({
      vip: 'Removes the virtual address from the cluster. Its clients lose their connections.',
      certificates:
        'With the action names, removes all further names. With the action clients, returns to the certificate from pgcm.',
    }),
  }),
  'ca-cert': pemFile(
    'certificate',
    ['certificates'],
    'The certificate of your own new CA, followed by those of the CAs above it. Without it, pgcm creates a CA.',
  ),
  'ca-key': pemFile(
    'private key',
    ['certificates'],
    'The private key for ca-cert. Every database host and witness gets a copy.',
  ),
  // These two are no pemFile(): commands must start while the files are bad, and for users who cannot read the key.
  'client-tls-cert': optionalPath({
    commands: ['init', 'join', 'certificates'],
    explain:
      "A PEM file with your company's certificate and its chain, which all endpoints of this host show to clients. pgcm " +
      'keeps the path in the configuration file, and loads a renewed file by itself. To set it later, use: pgcm certificates clients.',
  }),
  'client-tls-key': optionalPath({
    commands: ['init', 'join', 'certificates'],
    explain:
      'A PEM file with the private key for client-tls-cert, without a passphrase. Only root needs to read it.',
  }),
} as const;
