/** The options of `pgcm database`. */
export const databaseOptions = {} as const;
