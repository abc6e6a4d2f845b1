/** The options of `pgcm clients`, `pgcm logs` and `pgcm psql`. */
export const inspectOptions = {} as const;
