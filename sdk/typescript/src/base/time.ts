// The clock, deadlines, waits and backoff. All times are milliseconds.

import { uptime } from "node:os";
import { checkDurations } from "./checks.js";
import type { WaitOptions } from "./options.js";

/** Long polls are short, because a load balancer can hide a paused member. */
export const POLL_MS = 5000;
/**
 * The least time that a call gets, so that it can outlast an election in the cluster.
 */
export const SHORTEST_CALL_MS = 3000;
/** A short wait for something that is under way, such as a last try or a release. */
export const GRACE_MS = 1000;
export const LONGEST_TIMER_MS = 2 ** 31 - 1;

/** How often `clock` reads the uptime. No suspension is short enough to fit between. */
const UPTIME_READ_MS = 5;

let uptimeReadAt = -Infinity;
let uptimeOffset = -Infinity;

/**
 * A monotonic clock that also counts the time in which the machine is suspended.
 * A step of the wall clock does not move it.
 */
export function clock(): number {
    const monotonic = performance.now();
    // On macOS and Windows, this clock runs on during a suspension.
    if (process.platform !== "linux") return monotonic;
    // On Linux, only the uptime counts suspensions. But it is slow to read, and has
    // steps of 10 ms, so it only supplies an offset for the fast clock. Its steps, or
    // a pause between the two reads, can only make that offset too small. So the
    // largest offset seen is the most accurate.
    if (monotonic - uptimeReadAt >= UPTIME_READ_MS) {
        uptimeReadAt = monotonic;
        const offset = uptime() * 1000 - performance.now();
        uptimeOffset = Math.max(uptimeOffset, offset);
    }
    return monotonic + uptimeOffset;
}

/** What ends a call early. */
export interface Limit {
    deadline: number;
    signal?: AbortSignal;
    /** Such a wait does not keep the process alive. */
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
 * The two limits of a call with `waitMs`. At `until`, it stops waiting for other
 * clients. Its `deadline` is later, so that a member can still respond to its last
 * try.
 */
export class Wait implements Limit {
    readonly until: Limit;
    readonly deadline: number;
    readonly signal?: AbortSignal;

    constructor({ waitMs = Infinity, signal }: WaitOptions = {}) {
        checkDurations({ waitMs });
        this.until = within(waitMs, signal);
        this.deadline = clock() + Math.max(waitMs + GRACE_MS, SHORTEST_CALL_MS);
        this.signal = signal;
    }

    get isOver(): boolean {
        return clock() >= this.until.deadline;
    }

    nextPollMs(longestMs = POLL_MS): number {
        return clamp(this.until.deadline - clock(), 0, longestMs);
    }
}

/** Lets tasks wait until something is true. */
export class Condition {
    readonly #waiters = new Set<() => void>();

    notify(): void {
        for (const wake of this.#waiters) wake();
    }

    /** Returns false at the deadline, and throws if the signal aborts. */
    async waitFor(
        isMet: () => unknown,
        { deadline, signal, isBackground } = FOREVER,
    ): Promise<boolean> {
        while (!isMet()) {
            signal?.throwIfAborted();
            const remaining = deadline - clock();
            if (remaining <= 0) return false;
            await new Promise<void>((resolve) => {
                const wake = () => {
                    clearTimeout(timer);
                    unsubscribe();
                    this.#waiters.delete(wake);
                    resolve();
                };
                const timer = setTimeout(
                    wake,
                    Math.min(remaining, LONGEST_TIMER_MS),
                );
                if (isBackground) timer.unref();
                const unsubscribe = onAbort(signal, wake);
                this.#waiters.add(wake);
            });
        }
        return true;
    }
}

/** Something that happens once. */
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

/** Returns early, and without an error, if the signal aborts. */
export async function sleep(ms: number, signal?: AbortSignal): Promise<void> {
    await new Condition().waitFor(() => signal?.aborted, within(ms, signal));
}

/** As `sleep`, but does not keep the process alive. */
export async function pause(ms: number, signal: AbortSignal): Promise<void> {
    const limit = inBackground(ms, signal);
    await new Condition().waitFor(() => signal.aborted, limit);
}

/** Waits for work without a limit, but calls `onLate` if the deadline comes first. */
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
 * Calls the listener at an abort, and returns a function that unsubscribes. All
 * callers share one real listener, because Node warns of a signal with more than ten.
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

    /** The upper bound begins at a twentieth of `longestMs`, and doubles each time. */
    next(): number {
        const limit = this.longestMs * Math.min(2 ** this.#failures++ / 20, 1);
        return (limit * (1 + Math.random())) / 2;
    }
}
