import assert from 'node:assert/strict';
import { join } from 'node:path';
import { installFromCondaForge } from '../../playground/conda-forge.js';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { readmeHosts } from '../../playground/hosts/installed.js';
import { eventually } from '../support/eventually.js';

export const S3_KEYS = { id: 'pgcm-test', secret: 'a-secret/for+the-test' } as const;

export const S3_ENDPOINT = 'app1:8333';

/** Runs SeaweedFS on app1, with the bucket `backups`. @returns its certificate */
export async function startS3(hosts: Hosts): Promise<string> {
  const request = { environment: process.env, log: () => undefined, signal: new AbortController().signal };
  const prefix = await installFromCondaForge('seaweedfs', '4', request);
  await hosts.copy(
    join(prefix ?? assert.fail('this test needs micromamba'), 'bin/weed'),
    'app1',
    '/root/weed',
  );
  const credentials = [{ accessKey: S3_KEYS.id, secretKey: S3_KEYS.secret }];
  const identities = [{ name: 'pgcm', credentials, actions: ['Admin', 'Read', 'Write', 'List'] }];
  await hosts.check(
    'app1',
    `cd /root && cat >s3.json && chmod +x weed && mkdir s3 &&
     openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=app1 -addext subjectAltName=DNS:app1 \\
       -keyout s3.key -out s3.crt 2>/dev/null &&
     systemd-run --unit s3 --working-directory /root /root/weed server -ip ${readmeHosts.app1} -dir s3 -s3 -s3.config s3.json \\
       -s3.cert.file s3.crt -s3.key.file s3.key -volume.port 8180 -master.volumeSizeLimitMB 256 -volume.max 50 -master.telemetry=false`,
    { input: JSON.stringify({ identities }) },
  );
  const create = `printf 's3.bucket.create -name backups\\ns3.bucket.list\\n' | timeout 20 /root/weed shell -master ${readmeHosts.app1}:9333`;
  const hasBucket = async (): Promise<boolean> =>
    /backups\s+size/.test((await hosts.run('app1', create)).stdout);
  await eventually(hasBucket, { limit: 120_000, every: 1_000 });
  // The bucket exists many seconds before the server can store anything. An upload waits for that.
  const upload = `/root/weed upload -master ${readmeHosts.app1}:9333 -collection backups /root/s3.crt`;
  assert.match(await hosts.check('app1', upload, { timeoutMs: 120_000 }), /"fid":/);
  return hosts.check('app1', 'cat /root/s3.crt');
}
