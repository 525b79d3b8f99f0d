// Live configuration.

import { Cache, type Release } from "./core/cache.js";
import type { Context } from "./core/context.js";
import { segment, withQuery } from "./core/endpoints.js";
import { Reporter } from "./core/report.js";
import { Request } from "./core/request.js";
import { Service } from "./core/service.js";
import { type Limit, POLL_MS, SHORTEST_CALL_MS, within } from "./core/time.js";
import { checkOptionNames, formatDuration, messageOf } from "./core/values.js";
import { ConfigError, Unavailable } from "./errors.js";
import { bind, hiddenSecret, type Model, type Values } from "./model.js";
import type { CallOptions } from "./options.js";

/** The newest release that the program has accepted. It changes by itself. */
export interface Settings<T> {
    /** The values, frozen. Keep the object to read several from one release. */
    readonly current: T;
    /** The number of the release. */
    readonly version: number;
}

/** Options of a configuration. `signal` ends only its first read. */
export interface ConfigOptions<M extends Model> extends CallOptions {
    /** The fields and their types. The client refuses a release that differs. */
    model?: M;
    /**
     * Gets each release, the first too. If it throws, the old values stay, and a
     * rollout counts a failure.
     */
    apply?: (values: Values<M>) => unknown;
    /** Reads secrets too. */
    secrets?: boolean;
    /**
     * A file for the last good release, without secrets. A start uses it if no
     * member responds within 3 s, or if the live release is refused.
     */
    cache?: string;
    /** What the selectors of a rollout see of this client. */
    clientLabels?: Record<string, string>;
}

/** Options of a release. */
export interface PublishOptions extends CallOptions {
    /** A description for people. */
    message?: string;
    /** A plan as in the REST API, such as `{ steps: [{ percent: 10 }] }`. */
    rollout?: { steps: object[]; on_failure?: "halt" | "rollback" };
}

const CONFIG_OPTIONS = [
    "model",
    "apply",
    "secrets",
    "cache",
    "clientLabels",
    "signal",
] as const;

interface ConfigDocument extends Partial<Release> {
    items?: Record<string, { secret?: boolean }>;
}

/** @internal Applies each release of a configuration. */
export class Follower<M extends Model> extends Service {
    readonly #reporter: Reporter;
    readonly #cache?: Cache;
    readonly #state = { current: {} as Values<M>, version: 0 };
    #etag?: string;

    constructor(
        context: Context,
        name: string,
        private readonly options: ConfigOptions<M>,
    ) {
        super(context, pathOf(name));
        if (typeof options !== "object")
            throw new TypeError("expected options");
        checkOptionNames(options, CONFIG_OPTIONS);
        const { cache, clientLabels } = options;
        this.#reporter = new Reporter(context, this.path, clientLabels);
        const source = `${context.options.base}/${this.path}`;
        if (cache) this.#cache = new Cache(cache, source, context.diagnostics);
    }

    async loadAndStart(): Promise<Settings<Values<M>>> {
        const cached = await this.#cache?.load();
        const release = await this.#fetchOrApply(cached);
        if (release) await this.#acceptFirst(release, cached);
        this.start();
        this.#reporter.start();
        const state = this.#state;
        return {
            get current() {
                return state.current;
            },
            get version() {
                return state.version;
            },
        };
    }

    protected async step(): Promise<void> {
        const limit = within(
            this.context.options.timeoutMs + POLL_MS,
            this.signal,
        );
        const release = await this.#fetch(limit, POLL_MS);
        if (!release) return;
        await this.#accept(release).catch((error) =>
            this.#refuse(release, error),
        );
    }

    /** Returns the live release, or nothing if it had to apply the cached one. */
    async #fetchOrApply(cached?: Release): Promise<Release | undefined> {
        const limit = this.context.limit(this.options);
        if (!cached) return this.#fetch(limit);
        try {
            const briefMs = Math.min(
                SHORTEST_CALL_MS,
                this.context.options.timeoutMs,
            );
            return await this.#fetch(within(briefMs, limit.signal));
        } catch (error) {
            if (!(error instanceof Unavailable)) throw error;
        }
        const refusal = await this.#tryCached(cached);
        if (!refusal) return undefined;
        try {
            return await this.#fetch(limit);
        } catch (error) {
            if (!(error instanceof Unavailable)) throw error;
            throw new ConfigError(`${refusal}; ${error.message}`, {
                cause: error,
            });
        }
    }

    async #acceptFirst(release: Release, cached?: Release): Promise<void> {
        try {
            await this.#accept(release);
        } catch (error) {
            if (cached && !(await this.#tryCached(cached)))
                return this.#refuse(release, error);
            this.#reporter.failed(release.version, error);
            await this.#reporter.reportOnce();
            throw error;
        }
    }

    /** Returns the reason if the program refuses the cached release. */
    async #tryCached(cached: Release): Promise<string | undefined> {
        try {
            await this.#apply(cached);
        } catch (error) {
            return `cannot start from the cache: ${messageOf(error)}`;
        }
        this.context.diagnostics.warn(
            `${this.path}: starting with release ${cached.version} from the cache`,
        );
        return undefined;
    }

    async #fetch(limit: Limit, pollMs?: number): Promise<Release | undefined> {
        const labels = Object.entries(this.options.clientLabels ?? {});
        const path = withQuery(this.path, {
            // Only the full view tells which of the revealed values are secrets.
            ...(this.options.secrets && { secrets: "reveal", view: "full" }),
            client: this.#reporter.name,
            client_labels:
                labels.map((pair) => pair.join(":")).join(",") || undefined,
            wait: formatDuration(pollMs),
        });
        const headers = { "if-none-match": this.#etag };
        const request = new Request("GET", path, { headers, pollMs });
        const response = await this.context.send(request, limit);
        if (response.status === 304) return undefined;
        const {
            version,
            values = {},
            secrets = [],
            items = {},
        } = response.json<ConfigDocument>();
        const revealed = Object.keys(items).filter((key) => items[key]?.secret);
        this.#etag = response.headers.etag;
        return {
            version: version ?? 0,
            values,
            secrets: [...secrets, ...revealed],
        };
    }

    async #accept(release: Release): Promise<void> {
        await this.#apply(release);
        await this.#cache?.store(release);
    }

    async #apply(release: Release): Promise<void> {
        const { model, apply } = this.options;
        freezeJson(release.values);
        const values = model
            ? await bind(model, release)
            : this.#allItems(release);
        const current = Object.freeze(values) as Values<M>;
        await apply?.(current);
        this.#state.current = current;
        this.#state.version = release.version;
        this.#reporter.applied(release.version);
    }

    /** A hidden secret throws when it is read, so it cannot pass as undefined. */
    #allItems(release: Release): Values {
        const values = { ...release.values };
        for (const key of release.secrets) {
            if (Object.hasOwn(values, key)) continue;
            if (this.options.secrets) throw hiddenSecret(key);
            Object.defineProperty(values, key, {
                get() {
                    throw hiddenSecret(key);
                },
            });
        }
        return values;
    }

    #refuse({ version }: Release, error: unknown): void {
        this.#reporter.failed(version, error);
        this.report(error, `${this.path}: refused release ${version}`);
    }
}

/** @internal */
export async function publish(
    context: Context,
    name: string,
    changes: object,
    options: PublishOptions = {},
): Promise<number> {
    checkOptionNames(options, ["message", "rollout", "signal"]);
    const { message, rollout, signal } = options;
    const path = `${pathOf(name)}/releases`;
    const body = { changes: { ...changes }, message, rollout };
    const release = await context.call<Release>(
        "POST",
        path,
        { signal },
        { body },
    );
    return release.version;
}

function pathOf(name: string): string {
    const parts = name.split("/");
    if (parts.length !== 2) {
        throw new TypeError(
            `a configuration is named like shop/prod, not ${name}`,
        );
    }
    return `configs/${parts.map(segment).join("/")}`;
}

function freezeJson(value: unknown): void {
    if (value && typeof value === "object") {
        Object.values(Object.freeze(value)).forEach(freezeJson);
    }
}
