/** The bearer token. One from a function or a file is read again after a server has rejected it. */
export declare class Token {
    #private;
    value: string;
    accepted: boolean;
    /**
     * @param {string | (() => string | Promise<string>) | null | undefined} token @param {string} file
     * @param {string | undefined} inURL
     */
    constructor(token: string | (() => string | Promise<string>) | null | undefined, file: string, inURL: string | undefined);
    /** Record that a server has rejected a value, and return whether the token can change. @param {string} value */
    reject(value: string): boolean;
    /** Make the next request read the token if half of the time from the last read to its expiry has passed. */
    renewEarly(): void;
    /** Start to read the token if it is unknown or was rejected. Only a failure of the first read is thrown. */
    refresh(): Promise<void> | undefined;
}
