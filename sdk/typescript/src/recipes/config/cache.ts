// Reads and writes a configuration's cache file, which never contains secrets. The client can work
// without a cache, so read and write errors are only logged.

import { randomUUID } from "node:crypto";
import { mkdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { dirname } from "node:path";
import { messageOf } from "../../base/caught.js";
import type { Context } from "../../transport/context.js";
import { isObject } from "./items.js";
import { parseExact, stringifyExact } from "./json.js";
import { type Release, withoutSecrets } from "./release.js";

export class Cache {
    private readonly source: string;

    constructor(
        private readonly context: Context,
        private readonly path: string,
        config: string,
    ) {
        const { urls, base, token } = context.options;
        // The cache file records its namespace so that a client in another namespace won't start
        // from it. We can't get the namespace from the token, because during an outage there's no
        // member to ask.
        if (token && base === "/v1") {
            throw new TypeError(
                "a namespace is required when using a cache with an " +
                    "access token; set the namespace option or " +
                    "QUORATE_NAMESPACE",
            );
        }
        this.source = `${urls.map(String).sort().join()} ${base}/${config}`;
    }

    async load(): Promise<Release | undefined> {
        try {
            const { source, version, values, secrets, revision } = parseExact(
                await readFile(this.path, "utf8"),
            );
            const isRelease =
                Number.isInteger(version) &&
                Number.isInteger(revision) &&
                isObject(values) &&
                Array.isArray(secrets);
            if (isRelease && source === this.source)
                return { version, values, secrets, revision, stale: true };
            throw new Error(
                `the file doesn't contain a release for ${this.source}`,
            );
        } catch (error) {
            if (Object(error).code !== "ENOENT") this.#warn("read", error);
            return undefined;
        }
    }

    async store(release: Release): Promise<void> {
        const { version, values, secrets, revision } = withoutSecrets(release);
        const document = {
            source: this.source,
            version,
            values,
            secrets,
            revision,
        };
        await this.#replace(stringifyExact(document)).catch((error) =>
            this.#warn("write", error),
        );
    }

    async #replace(text: string): Promise<void> {
        await mkdir(dirname(this.path), { recursive: true });
        // Use a unique temporary name so that several processes can share the cache.
        const temporary = `${this.path}.${randomUUID()}`;
        try {
            await writeFile(temporary, text, { mode: 0o600 });
            await rename(temporary, this.path);
        } finally {
            await rm(temporary, { force: true });
        }
    }

    #warn(action: string, error: unknown): void {
        this.context.diagnostics.warn(
            `failed to ${action} cache file ${this.path}: ${messageOf(error)}`,
        );
    }
}
