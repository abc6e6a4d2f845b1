/**
 * The architectures that the package can be built for, by Debian's names. `platform` is conda-forge's name for the
 * architecture, and `node` that of Node.js. `strip` is the program that removes debugging symbols.
 * `triplet` names Debian's library folder.
 */
export const architectures = {
  amd64: { platform: 'linux-64', node: 'x64', strip: 'x86_64-linux-gnu-strip', triplet: 'x86_64-linux-gnu' },
  arm64: {
    platform: 'linux-aarch64',
    node: 'arm64',
    strip: 'aarch64-linux-gnu-strip',
    triplet: 'aarch64-linux-gnu',
  },
};

/** The architecture of the running Node.js. */
export const ownArchitecture = process.arch === 'x64' ? 'amd64' : process.arch;
