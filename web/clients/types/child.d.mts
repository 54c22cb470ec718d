/**
 * On Linux, kill the descendants of a session leader and the other members of their sessions. A process that has left the
 * leader's process group is spared with its descendants, unless it started after the given point.
 * @param {any} process @param {any} fs @param {number} leader
 * @param {Iterable<number>} since from startOrder, or infinite if no job is running
 */
export declare function killDescendants(process: any, fs: any, leader: number, [sinceTick, sincePid]: Iterable<number>): void;
/**
 * Load a handler, and run the jobs that the parent sends. This function may use only those that childProgram lists.
 * processes.mjs describes the messages.
 * @param {any} process @param {(name: string) => any} require @param {(url: string) => Promise<any>} load
 */
export declare function runChild(process: any, require: (name: string) => any, load: (url: string) => Promise<any>): void;
