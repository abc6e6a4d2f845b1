/** MinIO, which enforces policies and keeps versions, and the clients that reach it. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { installFromCondaForge } from '../../playground/conda-forge.js';
import type { RunResult } from '../../playground/exec.js';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { eventually } from '../support/eventually.js';

export interface Key {
  readonly id: string;
  readonly secret: string;
}

const newKey = (id: string): Key => ({ id, secret: randomBytes(16).toString('hex') });

const HOST = 'app1';
export const MINIO_ENDPOINT = `${HOST}:9000`;

const patient = { timeoutMs: 600_000 };

/** Runs on app1, with the empty bucket `backups`. */
export class Minio {
  readonly administrator = newKey('administrator');

  private constructor(private readonly hosts: Hosts) {}

  static async start(hosts: Hosts): Promise<Minio> {
    const request = { environment: process.env, log: () => undefined, signal: new AbortController().signal };
    for (const [name, program] of [
      ['minio-server', 'minio'],
      ['minio-client', 'mc'],
    ] as const) {
      const prefix =
        (await installFromCondaForge(name, '2025', request)) ?? assert.fail('this test needs micromamba');
      await hosts.copy(join(prefix, 'bin', program), HOST, `/root/${program}`);
    }
    const minio = new Minio(hosts);
    const { id, secret } = minio.administrator;
    await hosts.check(
      HOST,
      `apt-get install --yes --no-install-recommends awscli && chmod +x minio mc && mkdir certs &&
       openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=${HOST} -addext subjectAltName=DNS:${HOST} \\
         -keyout certs/private.key -out certs/public.crt 2>/dev/null &&
       systemd-run --unit minio --working-directory /root -E HOME=/root -E MINIO_ROOT_USER=${id} -E MINIO_ROOT_PASSWORD=${secret} \\
         -E MINIO_UPDATE=off -E MINIO_CALLHOME_ENABLE=off -E MINIO_BROWSER=off /root/minio server --certs-dir certs /root/objects`,
      patient,
    );
    await minio.#untilSucceeds(minio.administrator, './mc mb --ignore-existing store/backups');
    return minio;
  }

  certificate(): Promise<string> {
    return this.hosts.check(HOST, 'cat certs/public.crt');
  }

  async addUser(id: string, policy: string): Promise<Key> {
    const key = newKey(id);
    await this.hosts.check(HOST, 'cat >policy.json', { input: policy });
    await this.check(
      this.administrator,
      `./mc admin user add store ${id} ${key.secret}
       ./mc admin policy create store ${id} policy.json
       ./mc admin policy attach store ${id} --user ${id}`,
    );
    // MinIO accepts some policies, such as one with NotAction, that it cannot read back from its disk.
    await this.hosts.check(HOST, 'systemctl restart minio');
    await this.#untilSucceeds(key, './mc ls store/backups');
    return key;
  }

  async #untilSucceeds(key: Key, script: string): Promise<void> {
    const succeeds = async (): Promise<boolean> => (await this.run(key, script)).status === 0;
    await eventually(succeeds, { limit: 60_000, every: 500, what: `${script} works for ${key.id}` });
  }

  /** Runs a script in which `aws`, and the alias `store` of `mc`, use this key and only this server. */
  run(key: Key, script: string): Promise<RunResult> {
    return this.hosts.run(HOST, 'bash -e -o pipefail', { ...patient, input: withKey(key, script) });
  }

  check(key: Key, script: string): Promise<string> {
    return this.hosts.check(HOST, 'bash -e -o pipefail', { ...patient, input: withKey(key, script) });
  }
}

/** The command that gives rclone the remote `store`. With small pages, a short listing crosses their ends too. */
export const rcloneRemote = ({ id, secret }: Key): string =>
  `rclone config create store s3 provider=Minio endpoint=https://${MINIO_ENDPOINT} access_key_id=${id} secret_access_key=${secret} list_chunk=3 >/dev/null`;

const withKey = (key: Key, script: string): string => `{
  export AWS_ACCESS_KEY_ID=${key.id} AWS_SECRET_ACCESS_KEY=${key.secret} AWS_DEFAULT_REGION=us-east-1 AWS_EC2_METADATA_DISABLED=true
  export SSL_CERT_FILE=/root/certs/public.crt MC_HOST_store=https://${key.id}:${key.secret}@${MINIO_ENDPOINT}
  aws() { command aws --endpoint-url https://${MINIO_ENDPOINT} --ca-bundle "$SSL_CERT_FILE" "$@"; }
  ${script}
} </dev/null`;
