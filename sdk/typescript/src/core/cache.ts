// The cache file of a configuration. It has no secrets, and its faults only log.

import { randomUUID } from "node:crypto";
import { mkdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { dirname } from "node:path";
import type { Diagnostics } from "./diagnostics.js";
import { messageOf } from "./values.js";

/** `secrets` names all secret items. `values` has only the revealed ones. */
export interface Release {
    version: number;
    values: Record<string, unknown>;
    secrets: string[];
}

export class Cache {
    constructor(
        private readonly path: string,
        private readonly source: string,
        private readonly diagnostics: Diagnostics,
    ) {}

    async load(): Promise<Release | undefined> {
        try {
            const { source, version, values, secrets } = JSON.parse(
                await readFile(this.path, "utf8"),
            );
            const hasValues =
                values && typeof values === "object" && !Array.isArray(values);
            const isRelease =
                Number.isInteger(version) &&
                hasValues &&
                Array.isArray(secrets);
            if (isRelease && source === this.source)
                return { version, values, secrets };
            throw new Error(`it is not a release of ${this.source}`);
        } catch (error) {
            if (Object(error).code !== "ENOENT") this.#warn("read", error);
            return undefined;
        }
    }

    async store({ version, values, secrets }: Release): Promise<void> {
        const plain = Object.entries(values).filter(
            ([key]) => !secrets.includes(key),
        );
        const document = {
            source: this.source,
            version,
            values: Object.fromEntries(plain),
            secrets,
        };
        await this.#replace(JSON.stringify(document)).catch((error) =>
            this.#warn("write", error),
        );
    }

    async #replace(text: string): Promise<void> {
        await mkdir(dirname(this.path), { recursive: true });
        // The name is unique, so processes can share the cache.
        const temporary = `${this.path}.${randomUUID()}`;
        try {
            await writeFile(temporary, text, { mode: 0o600 });
            await rename(temporary, this.path);
        } finally {
            await rm(temporary, { force: true });
        }
    }

    #warn(action: string, error: unknown): void {
        this.diagnostics.warn(
            `cannot ${action} the cache ${this.path}: ${messageOf(error)}`,
        );
    }
}
