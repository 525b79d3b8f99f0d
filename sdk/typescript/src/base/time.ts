// Provides the clock, deadlines, waits, and backoff. All times are in milliseconds.

import { uptime } from "node:os";
import { checkDurations } from "./checks.js";
import type { WaitOptions } from "./options.js";

/**
 * How long each poll lasts. It's short because a load balancer can hide the fact that a member is
 * paused.
 */
export const POLL_MS = 5000;
/** How long we give a request that's only worth a brief try. It survives a Raft leader election. */
export const SHORTEST_CALL_MS = 3000;
/** The minimum time we give a call with `waitMs`, which allows a retry after a frozen member. */
const SHORTEST_WAITING_CALL_MS = 7000;
/** How long to wait for something that's already in progress, such as a last try or a release. */
export const GRACE_MS = 1000;
export const LONGEST_TIMER_MS = 2 ** 31 - 1;

/** How often `clock` reads the uptime. A machine is never suspended for less time than this. */
const UPTIME_READ_MS = 5;

let uptimeReadAt = -Infinity;
let uptimeOffset = -Infinity;

/**
 * Returns a monotonic time that keeps advancing while the machine is suspended, and isn't affected
 * by changes to the wall clock.
 */
export function clock(): number {
    const monotonic = performance.now();
    // On macOS and Windows, this clock keeps running during a suspend.
    if (process.platform !== "linux") return monotonic;
    // On Linux, only the uptime includes time spent suspended. It's slow to read and has a
    // granularity of 10 ms, so we only use it as an offset for the fast clock. The granularity or a
    // pause between the two reads can make us underestimate the offset, but never overestimate it,
    // so the largest value we've seen is the most accurate.
    if (monotonic - uptimeReadAt >= UPTIME_READ_MS) {
        uptimeReadAt = monotonic;
        const offset = uptime() * 1000 - performance.now();
        uptimeOffset = Math.max(uptimeOffset, offset);
    }
    return monotonic + uptimeOffset;
}

/** The conditions that cut a call short. */
export interface Limit {
    deadline: number;
    signal?: AbortSignal;
    /** If true, waiting doesn't keep the process alive. */
    isBackground?: boolean;
}

export const FOREVER: Limit = { deadline: Infinity };

export function clamp(ms: number, minMs: number, maxMs: number): number {
    return Math.max(minMs, Math.min(ms, maxMs));
}

export function within(ms: number, signal?: AbortSignal): Limit {
    return { deadline: clock() + ms, signal };
}

export function inBackground(ms: number, signal?: AbortSignal): Limit {
    return { ...within(ms, signal), isBackground: true };
}

/**
 * The two limits on a call that takes `waitMs`. We stop waiting for other clients at `until`. The
 * `deadline` comes later, to give a member time to answer the last try.
 */
export class Wait implements Limit {
    readonly until: Limit;
    readonly deadline: number;
    readonly signal?: AbortSignal;

    constructor({ waitMs = Infinity, signal }: WaitOptions = {}) {
        checkDurations({ waitMs });
        this.until = within(waitMs, signal);
        this.deadline =
            clock() + Math.max(waitMs + GRACE_MS, SHORTEST_WAITING_CALL_MS);
        this.signal = signal;
    }

    get isOver(): boolean {
        return clock() >= this.until.deadline;
    }

    nextPollMs(longestMs = POLL_MS): number {
        return clamp(this.until.deadline - clock(), 0, longestMs);
    }
}

/** Lets tasks wait until a predicate holds. */
export class Condition {
    /** Created on demand, since most conditions never have a waiter. */
    #waiters?: Set<() => void>;

    notify(): void {
        if (!this.#waiters) return;
        for (const wake of this.#waiters) wake();
    }

    /**
     * Waits until `isMet` holds. Returns false at the deadline, and throws if the signal aborts.
     */
    async waitFor(
        isMet: () => unknown,
        { deadline, signal, isBackground } = FOREVER,
    ): Promise<boolean> {
        while (!isMet()) {
            signal?.throwIfAborted();
            const remaining = deadline - clock();
            if (remaining <= 0) return false;
            const waiters = (this.#waiters ??= new Set());
            await new Promise<void>((resolve) => {
                const wake = () => {
                    clearTimeout(timer);
                    unsubscribe();
                    waiters.delete(wake);
                    resolve();
                };
                const timer = setTimeout(
                    wake,
                    Math.min(remaining, LONGEST_TIMER_MS),
                );
                if (isBackground) timer.unref();
                const unsubscribe = onAbort(signal, wake);
                waiters.add(wake);
            });
        }
        return true;
    }
}

/** A one-shot event. */
export class Flag {
    isSet = false;
    readonly #changed = new Condition();

    set(): void {
        this.isSet = true;
        this.#changed.notify();
    }

    wait(limit?: Limit): Promise<boolean> {
        return this.#changed.waitFor(() => this.isSet, limit);
    }
}

/** Waits for `ms`. If the signal aborts, returns early without throwing. */
export async function sleep(ms: number, signal?: AbortSignal): Promise<void> {
    await new Condition().waitFor(() => signal?.aborted, within(ms, signal));
}

/** Waits like `sleep`, but doesn't keep the process alive. */
export async function pause(ms: number, signal?: AbortSignal): Promise<void> {
    const limit = inBackground(ms, signal);
    await new Condition().waitFor(() => signal?.aborted, limit);
}

/** Waits for `work` however long it takes, and calls `onLate` if the deadline passes first. */
export async function notifyIfLate(
    work: Promise<void>,
    limit: Limit,
    onLate: () => void,
): Promise<void> {
    const changed = new Condition();
    let isDone = false;
    const finish = () => {
        isDone = true;
        changed.notify();
    };
    work.then(finish, finish);
    const isOver = () => isDone || limit.signal?.aborted;
    if (!(await changed.waitFor(isOver, limit)) && !isOver()) onLate();
    return work;
}

const abortListeners = new WeakMap<AbortSignal, Set<() => void>>();

/**
 * Calls `listener` when the signal aborts, and returns a function that unsubscribes it. All callers
 * share one underlying listener, because Node scans all of a signal's listeners to add one.
 */
export function onAbort(
    signal: AbortSignal | undefined,
    listener: () => void,
): () => void {
    if (!signal) return () => {};
    const listeners = abortListeners.get(signal) ?? new Set();
    if (!abortListeners.has(signal)) {
        abortListeners.set(signal, listeners);
        signal.addEventListener("abort", () =>
            listeners.forEach((call) => call()),
        );
    }
    listeners.add(listener);
    return () => listeners.delete(listener);
}

/** Exponential backoff with jitter. */
export class Backoff {
    #failures = 0;

    constructor(readonly longestMs = 5000) {}

    reset(): void {
        this.#failures = 0;
    }

    /**
     * Returns the next delay. Its upper bound starts at `longestMs / 20` and doubles with each
     * call.
     */
    next(): number {
        const limit = this.longestMs * Math.min(2 ** this.#failures++ / 20, 1);
        return (limit * (1 + Math.random())) / 2;
    }
}
