export type RetrySlot = {
    scope: string;
    name: string;
    sequence: number;
    age: () => number;
};
/** The idempotency key of one write. Several consecutive requests can share it. */
export declare class WriteKey {
    #private;
    text: string;
    inSlot: boolean;
    sent: boolean;
    uncertain: boolean;
    constructor(mayUseSlot?: boolean);
    /**
     * Choose the key unless it is already chosen. If it may, it names a slot of the scope.
     * @param {string} scope
     */
    assign(scope: string): void;
    /**
     * Make this an ordinary key. For a pinned write, only the form of the key selects the slot.
     * @param {boolean} pinned
     */
    leaveSlot(pinned: boolean): void;
    /** Keep later writes from using the slot. */
    discardSlot(): void;
    /** Let another write use the slot. The key must not be sent afterwards. */
    release(): void;
}
