import { setFlagsFromString } from 'node:v8';

const DEFAULT_GROWTH = 2;

/**
 * Loads modules without letting the young generation of V8's heap grow. V8 enlarges the young generation when many
 * objects survive garbage collection, as they do while modules load. Without this function, the young generation would
 * reach 32 MB and never shrink.
 *
 * If `span` is `for-good`, the young generation also stays small after the modules are loaded. The price is
 * more frequent garbage collection: a fraction of a millisecond for each megabyte that the process allocates.
 */
export async function loadInSmallHeap<T>(
  load: () => Promise<T>,
  span: 'while-loading' | 'for-good',
): Promise<T> {
  setFlagsFromString('--semi-space-growth-factor=1');
  // This flag makes V8 collect garbage sooner. Without it, the process needs 8 MB more.
  setFlagsFromString('--optimize-for-size');
  try {
    return await load();
  } finally {
    if (span === 'while-loading') setFlagsFromString(`--semi-space-growth-factor=${DEFAULT_GROWTH}`);
  }
}
