/// <reference lib="esnext.disposable" preserve="true" />

/**
 * A client for Quorate's locks, elections, barriers, queues, schedules, and live config. Start with
 * {@link Quorate}.
 *
 * @module
 */
export { Quorate } from "./client.js";
export * from "./base/errors.js";
export type * from "./base/options.js";
export type {
    ArriveOptions,
    Barrier,
    BarrierOptions,
    BarrierWaitOptions,
} from "./recipes/barrier.js";
export type {
    ConfigOptions,
    PublishOptions,
    Rollout,
    Settings,
} from "./recipes/config/config.js";
export type { Counter } from "./recipes/counter.js";
export type { Election, Leader, LeadOptions } from "./recipes/election.js";
export type { Group, GroupMember, Membership } from "./recipes/group.js";
export type { Change, Entry, KV, WriteOptions } from "./recipes/kv.js";
export type {
    AcquireOptions,
    Held,
    HeldLocks,
    LockOptions,
    ReadWriteLock,
    Semaphore,
} from "./recipes/lock.js";
export { Message } from "./recipes/message.js";
export { toMilliseconds } from "./recipes/config/model.js";
export type {
    FieldTypes,
    Model,
    Schema,
    Values,
} from "./recipes/config/model.js";
export type { Queue, SendOptions } from "./recipes/queue.js";
export type { RawResponse, RequestOptions, StreamEvent } from "./base/raw.js";
export type { ScheduleOptions } from "./recipes/schedule.js";
export type { Handler, Worker, WorkOptions } from "./recipes/worker.js";
