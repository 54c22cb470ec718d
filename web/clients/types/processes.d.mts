import type { Shutdown } from "./shutdown.mjs";
/** One child process, which runs one job at a time. */
declare class HandlerProcess {
    #private;
    exitReason: string;
    jobs: number;
    constructor();
    /**
     * Send a message, and return the value of its response. If the signal is aborted, kill the child and throw its reason.
     * @param {object} request @param {AbortSignal} signal @param {any} [job] receives the calls of the child
     */
    ask(request: object, signal: AbortSignal, job?: any): Promise<any>;
    /** Let an idle child exit, and kill it after the timeout. @param {number} timeout */
    stop(timeout: number): Promise<void>;
    /** Kill the child, its process group and the processes that the current request has started, and wait for the child. */
    kill(): Promise<void>;
}
/** The child processes of a pool. */
export declare class ProcessRunner {
    #private;
    /**
     * @param {string | URL} module a URL or a path @param {number} maxJobs after which a child is replaced
     * @param {Shutdown} shutdown
     */
    constructor(module: string | URL, maxJobs: number, shutdown: Shutdown);
    /** Return an idle or a new child. Throw if it cannot import the handler. @param {AbortSignal} draining */
    acquire(draining: AbortSignal): Promise<HandlerProcess>;
    /** Keep a child for further jobs, unless it has exited or has run enough of them. @param {HandlerProcess} child */
    release(child: HandlerProcess): Promise<void>;
    /**
     * Run a job in a child, and return its result.
     * @param {HandlerProcess} child @param {any} job @param {any} grant @param {object} query of the job's steps
     */
    run(child: HandlerProcess, job: any, grant: any, query: object): Promise<any>;
    /** Stop the idle children now, and the others when they are released. */
    close(): Promise<unknown>;
}
export {};
