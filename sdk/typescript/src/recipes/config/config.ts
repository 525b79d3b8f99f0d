// Implements live configuration.

import { messageOf } from "../../base/caught.js";
import {
    checkDurations,
    checkHandler,
    checkOptionNames,
} from "../../base/checks.js";
import { ConfigError, Problem, Unavailable } from "../../base/errors.js";
import type { CallOptions } from "../../base/options.js";
import { segment, withQuery } from "../../base/paths.js";
import { Backoff, SHORTEST_CALL_MS, within } from "../../base/time.js";
import { formatDuration } from "../../base/values.js";
import type { Context } from "../../transport/context.js";
import { AttemptFailed, Request } from "../../transport/request.js";
import { SILENCE_MS } from "../../transport/stream.js";
import type { Core } from "../core.js";
import { Service } from "../service.js";
import { Applier } from "./applier.js";
import { Cache } from "./cache.js";
import { encodeRelease } from "./changes.js";
import { HedgedRead } from "./hedged-read.js";
import { hiddenSecret } from "./items.js";
import { parseExact, plainValue } from "./json.js";
import { bind, checkModel, type Model, type Values } from "./model.js";
import {
    type ConfigDocument,
    type Release,
    releaseOf,
    withoutSecrets,
} from "./release.js";
import { Reporter } from "./reporter.js";

/** The newest release that the application has accepted. It updates automatically. */
export interface Settings<T> {
    /**
     * The release's values, as a frozen object. Hold on to it if you need to read several values
     * from the same release.
     */
    readonly current: T;
    /** The release number. */
    readonly version: number;
    /**
     * True if there may be a newer release, because the client isn't connected to a member that has
     * a quorum.
     */
    readonly isStale: boolean;
    /**
     * Reports that the release has failed and stops its health checks. Waits up to 3 seconds for a
     * member to respond.
     *
     * Call this before closing the client because of an error, since a rollout would mistake a
     * plain close for a deployment.
     */
    reportFailure(error: unknown): Promise<void>;
}

/** Options for loading a configuration. `signal` only cancels the initial read. */
export interface ConfigOptions<M extends Model> extends CallOptions {
    /** The fields and their types. A release that doesn't match them is rejected. */
    model?: M;
    /**
     * Called with the first release, and after that always with the newest one. Calls never
     * overlap, so releases that are superseded while a call is running are skipped.
     *
     * If the function throws, the old values stay in place and the rollout counts a failure.
     */
    apply?: (values: Values<M>) => unknown;
    /**
     * Checks the service's health, and fails by throwing or returning `false`. It may be async. A
     * release is only reported as applied once the check passes.
     *
     * Checks begin after the values have changed, and startup doesn't wait for them. They repeat
     * every second until one passes, and continue for the whole of a rollout.
     *
     * The release fails if no check passes within `applyTimeoutMs`, or if later failures add up to
     * 10 seconds. Each pass takes 0.1 seconds off that total. A failure doesn't revert the values.
     */
    health?: () => unknown;
    /**
     * How long to allow for `apply` plus the first passing `health` check. Defaults to 60,000.
     *
     * After that, the release is reported as failed, but no other release is applied until `apply`
     * returns.
     */
    applyTimeoutMs?: number;
    /**
     * Whether to fetch secrets too. If so, reports leave out the error text in case it contains a
     * secret. The log and `onError` still receive it.
     *
     * If not, a release is rejected when it turns one of the application's items into a secret.
     */
    secrets?: boolean;
    /**
     * A file that stores the last live release accepted by `apply`, without its secrets.
     *
     * At startup, the client gives the members 3 seconds to offer a release that's either current
     * or newer than the cached one. If none does, the client starts from this file. It also falls
     * back on the file if the member's release is rejected.
     *
     * If you use an access token, you must set the namespace explicitly. The client logs a warning
     * if the application needs a secret, since the cache can't start it.
     */
    cache?: string;
}

/** Options for publishing a release. */
export interface PublishOptions extends CallOptions {
    /** A human-readable description of the release. */
    message?: string;
    /** Rolls the release out in stages instead of making it live immediately. */
    rollout?: Rollout;
    /** The keys in `changes` to store as secrets. */
    secret?: readonly string[];
    /**
     * Lets a key become secret with a value that an earlier release shows. By default, that fails
     * with `secret-exposed`.
     */
    allowExposed?: boolean;
}

/**
 * Sends a release to the named canaries first, and then to all clients. The release is rolled back
 * if either stage fails.
 */
export interface Rollout {
    /**
     * The canaries' client names, or name prefixes followed by `*`. Each entry must match a
     * connected client. If the list is empty, the canary stage is skipped.
     */
    canaries?: readonly string[];
    /** How long clients must run the release in each stage. Defaults to 1 minute. */
    bakeMs?: number;
    /**
     * A stage fails if it takes longer than this timeout plus twice `bakeMs`. Defaults to 10
     * minutes.
     */
    timeoutMs?: number;
    /** How many failed clients to tolerate, such as `2` or `"5%"`. Defaults to 0. */
    maxFailures?: number | string;
    /**
     * Lets a stage pass even if its clients are replaced during the bake. This is useful for
     * short-lived workers, but it hides restarts that the release itself causes.
     */
    allowRestarts?: boolean;
}

/** The events that describe a release. An `absent` event has no version and no values. */
const RELEASE_EVENTS = ["message", "stale", "absent"];

const APPLY_TIMEOUT_MS = 60_000;

const CONFIG_OPTIONS = [
    "model",
    "apply",
    "health",
    "applyTimeoutMs",
    "secrets",
    "cache",
    "signal",
] as const;

/**
 * Reads a configuration's releases without ever blocking on the application.
 *
 * Every event carries all the values of the current release, so a client that was disconnected
 * never receives a release that has since been rolled back.
 *
 * @internal
 */
export class Follower<M extends Model> extends Service {
    readonly #reporter: Reporter;
    readonly #applier: Applier;
    readonly #cache?: Cache;
    readonly #state = { current: {} as Values<M>, version: 0, isStale: true };
    readonly #backoff = new Backoff();
    readonly #request = new Request("GET", this.path, {
        pollMs: SILENCE_MS,
        parse: parseExact,
        phase: "resuming",
    });
    /** The revision of the newest copy we've seen, even if the application rejected it. */
    #revision = 0;
    /** The keys that had values in the last accepted release, or else in the cache. */
    #keysInUse = new Set<string>();
    #hasWarnedAboutCache = false;

    constructor(
        private readonly core: Core,
        name: string,
        private readonly options: ConfigOptions<M>,
    ) {
        super(core.context, pathOf(name));
        checkOptionNames(options, CONFIG_OPTIONS);
        const { cache, secrets, health } = options;
        const { applyTimeoutMs = APPLY_TIMEOUT_MS } = options;
        checkDurations({ applyTimeoutMs });
        if (health !== undefined) checkHandler(health);
        if (options.model) checkModel(options.model);
        this.#reporter = new Reporter(
            core.sessions,
            this.path,
            Boolean(health),
            secrets,
        );
        if (cache) this.#cache = new Cache(core.context, cache, this.path);
        const accept = (release: Release) => this.#accept(release);
        this.#applier = new Applier(
            this.#reporter,
            { accept, health, applyTimeoutMs },
            this.#cache,
        );
    }

    async loadAndStart(): Promise<Settings<Values<M>>> {
        const reporter = this.#reporter;
        const applier = this.#applier;
        const reporting = this.core.start(reporter);
        this.core.start(applier);
        try {
            await this.#load();
        } catch (error) {
            applier.stopIntake();
            // The rollout needs to know that its release is preventing a service from starting.
            await reporter.flush();
            await reporting.stop();
            throw error;
        }
        this.core.start(this);
        const state = this.#state;
        return {
            get current() {
                return state.current;
            },
            get version() {
                return state.version;
            },
            get isStale() {
                return state.isStale;
            },
            reportFailure(error) {
                applier.stopChecks();
                reporter.crashed(state.version, error);
                return reporter.flush();
            },
        };
    }

    protected async step(): Promise<void> {
        try {
            await this.#readStream();
        } catch (error) {
            if (!(error instanceof AttemptFailed)) throw error;
        } finally {
            this.#state.isStale = true;
        }
        await this.context.waitToReconnect(this.#backoff, this.signal);
    }

    /** Handles the events from a single connection. */
    async #readStream(): Promise<void> {
        this.#request.path = this.#requestPath("/events");
        const lines = this.context.transport.stream<ConfigDocument & Problem>(
            this.#request,
            this.signal,
        );
        for await (const line of lines) {
            if (!line) continue;
            const { event, data } = line;
            if (event === "problem")
                throw new Problem(data.detail, data.code, data.status);
            if (!RELEASE_EVENTS.includes(event)) continue;
            const release = releaseOf(data, event === "stale");
            if (!release.stale) this.#backoff.reset();
            this.#state.isStale = event === "stale";
            // A member without a quorum may be lagging. Ignore its copy unless it's newer than
            // ours, or the application would go back to an older release.
            if (release.stale && release.revision <= this.#revision) continue;
            this.#revision = release.revision;
            this.#applier.push(release);
        }
    }

    /**
     * Applies the current release or, failing that, the newest copy available from the members or
     * the cache.
     */
    async #load(): Promise<void> {
        const { context } = this;
        const { signal } = this.options;
        signal?.throwIfAborted();
        const cached = await this.#cache?.load();
        this.#keysInUse = new Set(Object.keys(cached?.values ?? {}));
        const quorumWaitMs = Math.min(
            SHORTEST_CALL_MS,
            context.options.timeoutMs / 2,
        );
        const limit = context.limit({ signal });
        const read = new HedgedRead(
            context,
            this.#requestPath(""),
            quorumWaitMs,
            limit,
        );
        let cacheError;
        try {
            // First, wait briefly for the current release. If we don't get it, prefer the cache
            // unless a member has a stale copy that's at least as new.
            const best = await read.current(within(quorumWaitMs, signal));
            if (
                cached &&
                (!best || (best.stale && best.revision < cached.revision))
            ) {
                cacheError = await this.#tryCached(cached);
                if (!cacheError) return;
            }
            // Otherwise, use a member's copy, waiting for one if necessary. If that copy is
            // rejected, fall back to the cached release, unless it was already rejected too.
            const release = best ?? (await read.first());
            await this.#startWith(release, cacheError ? undefined : cached);
        } catch (error) {
            if (!cacheError || !(error instanceof Unavailable)) throw error;
            // The cache and the members have both failed, so report both causes.
            throw new ConfigError(`${cacheError}; ${error.message}`, {
                cause: error,
            });
        } finally {
            read.stop();
        }
    }

    async #startWith(release: Release, fallback?: Release): Promise<void> {
        try {
            await this.#applier.startWith(release);
        } catch (error) {
            if (!fallback || (await this.#tryCached(fallback))) throw error;
            this.#applier.logRefusal(release, error);
        }
        this.#revision = Math.max(this.#revision, release.revision);
        this.#state.isStale = release.stale ?? false;
    }

    /**
     * Tries to start from the cached release, and returns the reason if the application rejects it.
     */
    async #tryCached(cached: Release): Promise<string | undefined> {
        try {
            await this.#applier.startFromCache(cached);
        } catch (error) {
            return `failed to start from the cache: ${messageOf(error)}`;
        }
        this.#revision = cached.revision;
        return undefined;
    }

    #requestPath(suffix: string): string {
        return withQuery(this.path + suffix, {
            // Only the full view says which of the revealed values are secrets.
            ...(this.options.secrets && { secrets: "reveal", view: "full" }),
            client: this.context.options.name,
        });
    }

    async #accept(release: Release): Promise<void> {
        const { apply } = this.options;
        const current = Object.freeze(await this.#bind(release)) as Values<M>;
        await apply?.(current);
        this.#state.current = current;
        this.#state.version = release.version;
        this.#keysInUse = new Set(Object.keys(release.values));
        await this.#warnIfCacheCannotStart(release);
    }

    async #bind(release: Release): Promise<unknown> {
        const { model } = this.options;
        return model ? bind(model, release) : this.#allItems(release);
    }

    async #warnIfCacheCannotStart(release: Release): Promise<void> {
        const hasSecrets = this.options.secrets && release.secrets.length > 0;
        if (!this.#cache || !hasSecrets || this.#hasWarnedAboutCache) return;
        try {
            await this.#bind(withoutSecrets(release));
        } catch (error) {
            this.#hasWarnedAboutCache = true;
            this.context.diagnostics.warn(
                `${this.path}: the cache can't start this service during an ` +
                    `outage: ${messageOf(error)}`,
            );
        }
    }

    /**
     * Returns every item by key, or throws if the application would lose one. Reading any other
     * hidden secret throws, so it can't be mistaken for undefined.
     */
    #allItems(release: Release): Values {
        const values = plainValue(release.values) as Record<string, unknown>;
        Object.values(values).forEach(freezeJson);
        for (const key of release.secrets) {
            if (Object.hasOwn(values, key)) continue;
            if (this.options.secrets) throw hiddenSecret(key);
            if (this.#keysInUse.has(key)) {
                throw new ConfigError(
                    `${key} is now a secret; restart with "secrets: true" ` +
                        "or, if the application doesn't use it, delete any " +
                        "cache file and restart",
                );
            }
            Object.defineProperty(values, key, {
                get() {
                    throw hiddenSecret(key);
                },
            });
        }
        return values;
    }
}

/** @internal */
export async function publish(
    context: Context,
    name: string,
    changes: object,
    options: PublishOptions = {},
): Promise<number> {
    checkOptionNames(options, [
        "message",
        "rollout",
        "secret",
        "allowExposed",
        "signal",
    ]);
    const { message, rollout, secret, allowExposed, signal } = options;
    const path = `${pathOf(name)}/releases`;
    const body = encodeRelease(changes, {
        message,
        rollout: rollout && encodeRollout(rollout),
        secret,
        allow_exposed: allowExposed || undefined,
    });
    const release = await context.call<Release>(
        "POST",
        path,
        { signal },
        { body, headers: { "content-type": "application/json" } },
    );
    return release.version;
}

function encodeRollout(rollout: Rollout): object {
    checkOptionNames(rollout, [
        "canaries",
        "bakeMs",
        "timeoutMs",
        "maxFailures",
        "allowRestarts",
    ]);
    return {
        canaries: rollout.canaries,
        bake: formatDuration(rollout.bakeMs),
        timeout: formatDuration(rollout.timeoutMs),
        max_failures: rollout.maxFailures,
        allow_restarts: rollout.allowRestarts,
    };
}

function pathOf(name: string): string {
    const parts = name.split("/");
    if (parts.length !== 2) {
        throw new TypeError(
            `invalid configuration name "${name}": expected ` +
                "app/environment, such as shop/prod",
        );
    }
    return `configs/${parts.map(segment).join("/")}`;
}

function freezeJson(value: unknown): void {
    if (value && typeof value === "object") {
        Object.values(Object.freeze(value)).forEach(freezeJson);
    }
}
