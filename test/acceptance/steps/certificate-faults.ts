/** Faults of certificates. The commands that cure them come from the findings. */
import assert from 'node:assert/strict';
import type { Hosts } from '../../../playground/hosts/hosts.js';
import { readmeHosts } from '../../../playground/hosts/installed.js';
import { places } from '../../../src/setup/places.js';
import type { Fault } from '../../support/advice.js';
import { asRoot } from '../advice-site.js';
import { databaseHosts } from '../installed-cluster.js';
import { patient, roles } from '../recovery.js';

/** Only `openssl ca` can set both dates. */
const AUTHORITY = `[ca]
default_ca = own
[own]
database = index
new_certs_dir = .
rand_serial = yes
default_md = sha256
copy_extensions = copy
policy = any
[any]
commonName = supplied
`;

const at = (time: string): string => `$(date -ud '${time}' +%Y%m%d%H%M%SZ)`;

/** The timer that renews a standby's certificate has been off for a year. */
const neglected =
  (lifeLeft: string) =>
  async (hosts: Hosts): Promise<Fault> => {
    const { primary, survivor } = await roles(hosts);
    const sign = `systemctl stop pgcm-renew.timer && cd $(mktemp -d) && cat >config && touch index &&
      openssl x509 -x509toreq -copy_extensions copy -in ${places.cert} -key ${places.key} -out request &&
      openssl ca -batch -notext -config config -cert ${places.ca} -keyfile ${places.caKey} -in request -out old \
        -startdate ${at('1 year ago')} -enddate ${at(lifeLeft)} &&
      cat old >${places.cert} && systemctl start pgcm-upkeep`;
    await hosts.check(survivor, sign, { input: AUTHORITY });
    const check = (): Promise<string> =>
      hosts.check(
        survivor,
        `openssl x509 -in ${places.cert} -checkend 25000000 && systemctl start pgcm-renew.timer`,
      );
    return { site: asRoot(hosts, primary), check };
  };

export const endsSoon = neglected('5 days');
export const hasEnded = neglected('12 seconds');

const FILES = { CERT_FILE: '/mnt/shared/site.crt', KEY_FILE: '/mnt/shared/site.key' };
const USE = `pgcm certificates clients --client-tls-cert ${FILES.CERT_FILE} --client-tls-key ${FILES.KEY_FILE}`;
const NEW = 'openssl req -x509 -nodes -days 90 -newkey rsa:2048';
const ISSUE = `${NEW} -subj /CN=site -out site-ca.crt -keyout site-ca.key &&
  ${NEW} -CA site-ca.crt -CAkey site-ca.key -subj /CN=db -out ${FILES.CERT_FILE} -keyout ${FILES.KEY_FILE} \
    -addext subjectAltName=DNS:db.company.test -addext basicConstraints=CA:FALSE`;

export async function lacksSiteFiles(hosts: Hosts): Promise<Fault> {
  await hosts.check('app1', ISSUE);
  await Promise.all(['pg01', 'pg02'].map((host) => hosts.check(host, USE, patient)));
  return { site: asRoot(hosts, 'pg01'), says: /^pg03\b/, fill: FILES };
}

/** Each host has its own copy of the files. */
export async function siteKeyBroken(hosts: Hosts): Promise<Fault> {
  const copy = `cp ${Object.values(FILES).join(' ')} /etc/ssl`;
  const onAll = (command: string): Promise<unknown> =>
    Promise.all(databaseHosts.map((host) => hosts.check(host, command, patient)));
  await hosts.check('app1', ISSUE);
  await onAll(`${copy} && ${USE.replaceAll('/mnt/shared', '/etc/ssl')}`);
  await hosts.check('pg03', ': >/etc/ssl/site.key && ! pgcm certificates clients');
  return {
    site: asRoot(hosts, 'pg01'),
    byHand: () => hosts.check('pg03', copy),
    check: () => onAll('pgcm certificates clients --remove'),
  };
}

export async function replacementUnwatched(hosts: Hosts): Promise<Fault> {
  const authority = (): Promise<string> => hosts.check('app1', `cat ${places.ca}`);
  const [former, site] = [await authority(), asRoot(hosts, 'pg01')];
  const abandon = `pgcm certificates replace-ca >said & until grep -q 'waiting for' said; do sleep 0.1; done`;
  await hosts.check('pg01', abandon);
  // This stands for the timers.
  const byHand = (): Promise<unknown> =>
    Promise.all(
      Object.keys(readmeHosts).map((host) => hosts.check(host, 'systemctl start --no-block pgcm-upkeep')),
    );
  return { site, take: [0], byHand, check: async () => assert.notEqual(await authority(), former) };
}
