/**
 * Return the source of the program. In the single file, each expression that is marked with "embed" is a string literal,
 * because bundlers and coverage tools rewrite functions to call helpers that a child does not have.
 */
export declare const childProgram: () => string;
/**
 * On Linux, kill the descendants of a session leader and the other members of their sessions. A process that has left the
 * leader's process group is spared with its descendants, unless it started after the given point.
 * @param {any} process @param {any} fs @param {number} leader
 * @param {Iterable<number>} since from startOrder, or infinite if no job is running
 */
export declare function killDescendants(process: any, fs: any, leader: number, [sinceTick, sincePid]: Iterable<number>): void;
