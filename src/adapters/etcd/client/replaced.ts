/**
 * `pgcm recover` replaces etcd with a new cluster, and the old one may come back at the same addresses. Every answer of
 * etcd has the ID of its cluster, so the client can refuse the old one.
 */

export interface Replacements {
  /** The key in which a new etcd says which ones it replaces. It is there before any other host can connect. */
  readonly key: string;
  /** The IDs of the replaced clusters. */
  replaced(): readonly string[];
  /** Gets the value of `key`. No answer of its cluster is used before this has returned. */
  learn(value: string): Promise<void>;
}

export interface KeyAnswer {
  readonly cluster: string;
  readonly value: string | undefined;
}

/** Decides which clusters a client may use. All its connections share one. */
export class ClusterGate {
  readonly #replacements: Replacements;
  readonly #met = new Set<string>();

  constructor(replacements: Replacements) {
    this.#replacements = replacements;
  }

  get key(): string {
    return this.#replacements.key;
  }

  /** Whether a request must not be sent to a member without a new look at its cluster. */
  doubts(lastSeen: string | undefined): boolean {
    const replaced = this.#replacements.replaced();
    return lastSeen === undefined ? replaced.length > 0 : replaced.includes(lastSeen);
  }

  accepts(cluster: string): boolean {
    return this.#met.has(cluster) && !this.doubts(cluster);
  }

  async meet({ cluster, value }: KeyAnswer): Promise<void> {
    if (value !== undefined && !this.doubts(cluster)) await this.#replacements.learn(value);
    this.#met.add(cluster);
  }
}
