/** Begins the connect_query of a line that leads to the relay, which could not tell it from a client's query otherwise. */
export const CONNECT_QUERY_MARK = '/*connect_query*/';
