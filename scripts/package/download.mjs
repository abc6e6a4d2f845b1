// Usage: node download.mjs URL FILE
// This is a program of its own, because the build is synchronous, and the builder may have neither curl nor wget.
import { writeFile } from 'node:fs/promises';

const [url, file] = process.argv.slice(2);
try {
  const response = await fetch(url);
  if (!response.ok) throw new Error(`the server answers with status ${response.status}`);
  await writeFile(file, response.body);
} catch (error) {
  process.stderr.write(`cannot download ${url}: ${error.cause?.message || error.message}\n`);
  process.exitCode = 1;
}
