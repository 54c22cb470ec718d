/**
 * Yield first and the remaining events. Read ahead, so that items are replaced instead of aging in the socket. If the
 * connection fails, throw its error after the unread events, because the next connection resumes after them.
 * @param {any} first @param {AsyncIterable<Record<string, string>>} rest the fields of the remaining events
 * @param {(fields: Record<string, string>) => any} parse returns undefined for an event to skip
 * @param {AbortController} connection @param {AbortSignal} [signal] @returns {AsyncGenerator<any, void, void>}
 */
export declare function latestEvents(first: any, rest: AsyncIterable<Record<string, string>>, parse: (fields: Record<string, string>) => any, connection: AbortController, signal?: AbortSignal): AsyncGenerator<any, void, void>;
