import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

export interface Issued {
  readonly name: string;
  readonly cert: string;
  readonly key: string;
}

interface Request {
  readonly days?: number;
  readonly newKey?: string;
  readonly extensions?: readonly string[];
}

/** The CAs of a company, in a temporary folder. */
export class Company {
  readonly folder = mkdtempSync(join(tmpdir(), 'pgcm-company-'));

  authority(name: string, by?: Issued, days = 900): Issued {
    return this.#issue(name, by, { days, extensions: ['basicConstraints=critical,CA:TRUE'] });
  }

  /** A certificate for db.example.com. */
  server(name: string, by: Issued, request: Request = {}): Issued {
    const extensions = ['subjectAltName=DNS:db.example.com', ...(request.extensions ?? [])];
    return this.#issue(name, by, { ...request, extensions });
  }

  openssl(words: string): Buffer {
    return execFileSync('openssl', words.split(' '), { cwd: this.folder, stdio: 'pipe' });
  }

  remove(): void {
    rmSync(this.folder, { recursive: true });
  }

  #issue(name: string, by: Issued | undefined, request: Request): Issued {
    const { days = 90, newKey = 'ec -pkeyopt ec_paramgen_curve:prime256v1', extensions = [] } = request;
    this.openssl(
      [
        `req -x509 -config /dev/null -nodes -newkey ${newKey} -days ${days} -subj /CN=${name}`,
        `-keyout ${name}.key -out ${name}.crt`,
        ...(by === undefined ? [] : [`-CA ${by.name}.crt -CAkey ${by.name}.key`]),
        ...extensions.map((one) => `-addext ${one}`),
      ].join(' '),
    );
    const read = (ending: string): string => readFileSync(join(this.folder, `${name}.${ending}`), 'utf8');
    return { name, cert: read('crt'), key: read('key') };
  }
}
