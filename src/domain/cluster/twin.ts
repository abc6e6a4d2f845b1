/** A machine that has the files of a member, but not its address. A booted snapshot is one. */
export interface Twin {
  readonly name: string;
  /** The address of the member. */
  readonly address: string;
  /** The addresses that the machine has instead. */
  readonly found: readonly string[];
}
