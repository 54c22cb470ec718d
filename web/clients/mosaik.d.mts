// The public API: the values that index.mjs exports, and the types in their signatures. tsc generates the directory
// types from the sources.
export * from "./types/index.mjs";
export type { ConnectOptions } from "./types/cluster.mjs";
export type { Entries, HeldEntry, Outcome, ReadOptions } from "./types/collections.mjs";
export type { CollectionConfig, CollectionInfo, CollectionKind, JobPolicy } from "./types/config.mjs";
export type { ErrorCode } from "./types/errors.mjs";
export type { Event, EventKind, FollowOptions } from "./types/events.mjs";
export type { ServedFunction } from "./types/functions.mjs";
export type { Job, JobHandler, JobPoolOptions, PushOptions, Trace } from "./types/jobs.mjs";
export type { JobOptions, JobSpec } from "./types/jobspec.mjs";
export type { HeldLock, LockOptions } from "./types/leases.mjs";
export type { AppendOptions, HeldCursor, LogItem, LogReadOptions, Position, Span } from "./types/log.mjs";
export type { PoolOptions } from "./types/pool.mjs";
export type { CallOptions, ExtraOptions } from "./types/signals.mjs";
export type { Batch, BatchHandler, StageOptions } from "./types/stage.mjs";
export type { Step } from "./types/steps.mjs";
