import type { Cluster, Server } from "./cluster.mjs";
import type { Flight } from "./flight.mjs";
/** Remembers which servers have rejected one write because their disk or memory was full. */
export declare class SpaceSearch {
    #private;
    /** @param {Cluster} cluster */
    constructor(cluster: Cluster);
    /** @param {Server} server */
    recordFull(server: Server): void;
    /** Report whether a write that a full server has rejected should be sent to another server. @param {Flight} flight */
    mayFindSpace(flight: Flight): boolean;
}
