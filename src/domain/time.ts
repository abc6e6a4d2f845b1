/** A duration or a timestamp, in milliseconds. */
export type Milliseconds = number;
