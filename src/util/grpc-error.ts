/**
 * Removes timestamps and notes from an error message of grpc-js. Without them, the same problem has the same text in
 * each attempt, so it is logged only once.
 */
export function tidyGrpcError(details: string): string {
  return details
    .replace(/^No connection established\. Last error: /, 'no connection: ')
    .replace(/\.? Resolution note: .*$/, '')
    .replace(/ ?\(\d{4}-\d\d-\d\dT[\d:.]+Z\)/g, '')
    .replace('Error: ', '')
    .trim();
}
