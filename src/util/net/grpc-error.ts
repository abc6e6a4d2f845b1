/**
 * Removes timestamps and the "Resolution note" from a grpc-js error message. A recurring error then has the same text
 * on every retry, so the duplicates can be left out of the log.
 */
export function tidyGrpcError(details: string): string {
  return details
    .replace(/^No connection established\. Last error: /, 'no connection: ')
    .replace(/\.? Resolution note: .*$/, '')
    .replace(/ ?\(\d{4}-\d\d-\d\dT[\d:.]+Z\)/g, '')
    .replace('Error: ', '')
    .trim();
}
