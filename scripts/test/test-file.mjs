// Runs one test file in its own process group. If the file hangs or leaves processes behind, the test runner kills the
// whole group.
import { spawn } from 'node:child_process';
import { setTimeout as delay } from 'node:timers/promises';
import { performance } from 'node:perf_hooks';
import { countOf } from './results.mjs';

const graceMs = 10_000;
const lingerMs = 2_000;

/**
 * @typedef {object} FileResult
 * @property {string} file
 * @property {number} passed
 * @property {string[]} failed the name of each failed test, and why it failed
 * @property {string[]} skipped names of tests
 * @property {string[]} complaints what went wrong besides failed tests; each counts as a failure
 * @property {number} ms
 */

/**
 * Runs a compiled test file. A file that crashes, contains no test, or takes too long counts as failed.
 *
 * @param {object} options
 * @param {string[]} options.command the program and its arguments, including the file
 * @param {string} options.file the name to show
 * @param {number} options.timeoutMs after this time, the process group is killed
 * @param {boolean} options.mayBeEmpty if true, the file passes even if it runs no test. This is needed when tests are
 * filtered by name
 * @param {AbortSignal} options.signal
 * @param {(text: string) => void} options.print called with the output of the tests while they run
 * @returns {Promise<FileResult>}
 */
export async function runTestFile({ command, file, timeoutMs, mayBeEmpty, signal, print, environment }) {
  const start = performance.now();
  const [program, ...args] = command;
  const child = spawn(program, args, {
    detached: true,
    stdio: ['ignore', 'pipe', 'pipe'],
    env: environment ?? process.env,
  });
  const counts = { passed: 0, failed: [], skipped: [] };
  const read = countReader(counts, print);
  child.stdout.setEncoding('utf8').on('data', read);
  child.stderr.setEncoding('utf8').on('data', print);

  const complaints = [];
  // Inside AbortSignal.any, Node 20 may collect an AbortSignal.timeout before it fires.
  const late = new AbortController();
  const timer = setTimeout(() => late.abort(), timeoutMs).unref();
  const stop = AbortSignal.any([signal, late.signal]);
  const ended = new Promise((resolve, reject) => {
    child.once('error', reject);
    child.once('close', (code, killedBy) => resolve(code ?? killedBy));
  });
  const onStop = () => void endGroup(child.pid, ended);
  stop.addEventListener('abort', onStop, { once: true });
  const status = await ended;
  clearTimeout(timer);
  stop.removeEventListener('abort', onStop);

  if (signal.aborted) complaints.push('interrupted');
  else if (stop.aborted) complaints.push(`killed, because it took longer than ${timeoutMs / 1000} s`);
  else if (status !== 0 && counts.failed.length === 0)
    complaints.push(`ended with status ${status}, although no test failed`);
  else if (countOf(counts) === 0 && !mayBeEmpty) {
    complaints.push('contains no test');
  }
  // Wait before reporting leftover processes, because a process that was just killed needs a moment to disappear.
  const patience = performance.now() + lingerMs;
  while (groupIsThere(child.pid) && performance.now() < patience) await delay(20);
  if (groupIsThere(child.pid)) {
    complaints.push('left processes running, which were then killed');
    signalGroup(child.pid, 'SIGKILL');
  }
  for (const complaint of complaints) print(`✖ ${file}: ${complaint}\n`);
  return { file, ...counts, complaints, ms: performance.now() - start };
}

/** Extracts the result counts that the test reporter embeds in the output, and prints everything else. */
function countReader(counts, print) {
  let rest = '';
  return (chunk) => {
    const parts = (rest + chunk).split('\u001e');
    rest = '';
    print(parts.shift());
    for (const part of parts) {
      const end = part.indexOf('\n');
      if (end === -1) {
        rest = `\u001e${part}`;
        continue;
      }
      Object.assign(counts, JSON.parse(part.slice(0, end)));
      print(part.slice(end + 1));
    }
  };
}

async function endGroup(group, ended) {
  signalGroup(group, 'SIGTERM');
  const timer = new AbortController();
  await Promise.race([ended, delay(graceMs, undefined, { signal: timer.signal }).catch(() => undefined)]);
  timer.abort();
  signalGroup(group, 'SIGKILL');
}

function groupIsThere(group) {
  return signalGroup(group, 0);
}

function signalGroup(group, signal) {
  try {
    process.kill(-group, signal);
    return true;
  } catch (error) {
    if (error.code === 'ESRCH') return false;
    throw error;
  }
}
