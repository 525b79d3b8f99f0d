// Validates the client and drain options, and fills in their defaults.

import { readFileSync } from "node:fs";
import { hostname } from "node:os";
import { resolve } from "node:path";
import { checkDurations, checkOptionNames } from "./checks.js";
import type { ClientOptions, DrainOptions, Logger } from "./options.js";
import { segment } from "./paths.js";
import { type Limit, within } from "./time.js";

export interface Options extends ClientOptions {
    /** Returns the access token, already trimmed and validated. */
    token?: () => string | Promise<string>;
    urls: URL[];
    /** The path prefix for namespaced requests. */
    base: string;
    name: string;
    ttlMs: number;
    timeoutMs: number;
    logger: Logger;
}

const CLIENT_OPTIONS = [
    "endpoints",
    "endpointsInOrder",
    "namespace",
    "token",
    "user",
    "password",
    "caFile",
    "tls",
    "name",
    "ttlMs",
    "timeoutMs",
    "sessionDir",
    "onState",
    "onError",
    "logger",
] as const;

/** A Unix socket's address has room for 107 bytes, which must include the socket's name. */
const LONGEST_SESSION_DIR_BYTES = 70;

export function withDefaults(
    options: ClientOptions,
    env: NodeJS.ProcessEnv = process.env,
): Options {
    if (typeof options !== "object" || Array.isArray(options)) {
        throw new TypeError(
            "expected an options object, as in new Quorate({ endpoints })",
        );
    }
    checkOptionNames(options, CLIENT_OPTIONS);
    if (options.token && options.user) {
        throw new TypeError("token can't be combined with user");
    }
    if (options.user === "") {
        throw new TypeError(
            "user must not be empty; provide a username or omit the option",
        );
    }
    const { ttlMs = 30_000, timeoutMs = 30_000 } = options;
    checkDurations({ ttlMs, timeoutMs });
    const namespace = options.namespace || env.QUORATE_NAMESPACE;
    const caFile = options.caFile || env.QUORATE_CA_FILE;
    const inOrder = env.QUORATE_ENDPOINTS_IN_ORDER || "false";
    if (inOrder !== "true" && inOrder !== "false") {
        throw new TypeError("QUORATE_ENDPOINTS_IN_ORDER must be true or false");
    }
    const token = tokenSource(options, env);
    return {
        ...options,
        urls: parseEndpoints(
            options.endpoints ?? (env.QUORATE || "127.0.0.1:2379"),
            Boolean(caFile || options.tls),
            Boolean(token || options.user),
        ),
        endpointsInOrder: options.endpointsInOrder ?? inOrder === "true",
        base: namespace ? `/v1/ns/${segment(namespace)}` : "/v1",
        token,
        password: options.password?.replace(/[\r\n]+$/, ""),
        tls: { ca: caFile ? readCaFile(caFile) : undefined, ...options.tls },
        name: options.name || hostname(),
        ttlMs,
        timeoutMs,
        sessionDir: sessionDirOf(options.sessionDir ?? env.QUORATE_SESSION_DIR),
        logger: options.logger ?? console,
    };
}

function sessionDirOf(path = ""): string | undefined {
    if (typeof path !== "string")
        throw new TypeError("sessionDir must be a string");
    if (!path) return undefined;
    const absolute = resolve(path);
    if (Buffer.byteLength(absolute) > LONGEST_SESSION_DIR_BYTES) {
        throw new RangeError(
            `the session directory ${absolute} is longer than ` +
                `${LONGEST_SESSION_DIR_BYTES} bytes; choose a shorter path`,
        );
    }
    return absolute;
}

function readCaFile(file: string): Buffer {
    const pem = readFileSync(file);
    if (pem.includes("B\0E\0G\0I\0N"))
        throw new TypeError(`${file} is UTF-16; save it as UTF-8`);
    return pem;
}

function tokenSource(
    { token, user }: ClientOptions,
    env: NodeJS.ProcessEnv,
): Options["token"] {
    if (typeof token === "function") {
        return async () =>
            cleanToken(
                await token(),
                "the access token returned by the token function",
            );
    }
    const text = token ?? (user ? undefined : env.QUORATE_TOKEN);
    if (text === undefined) return undefined;
    const source = text === token ? "the access token" : "QUORATE_TOKEN";
    const cleaned = cleanToken(text, source);
    return () => cleaned;
}

/**
 * Trims and validates an access token. Errors say where the token came from, but never include the
 * token itself.
 */
function cleanToken(text: string, source: string): string {
    if (typeof text !== "string")
        throw new TypeError(`${source} must be a string`);
    const token = text.trim();
    if (!token) throw new TypeError(`${source} is empty`);
    if (/[^ -~]/.test(token)) {
        throw new TypeError(
            `${source} can't be sent in an HTTP header: ` +
                "it must be a single line of printable ASCII",
        );
    }
    return token;
}

/** Validates the options for `close` or `stop`, and returns the drain's deadline. */
export function drainLimit(options: DrainOptions = {}): Limit {
    checkOptionNames(options, ["drainMs"]);
    const { drainMs = 15_000 } = options;
    checkDurations({ drainMs });
    return within(drainMs);
}

/** Parses the endpoints, rejecting plaintext ones if the client has any TLS setting. */
function parseEndpoints(
    endpoints: string | readonly string[],
    hasTls: boolean,
    hasCredentials: boolean,
): URL[] {
    const texts =
        typeof endpoints === "string" ? endpoints.split(",") : endpoints;
    if (texts.length === 0)
        throw new TypeError("at least one endpoint is required");
    return texts.map((text) =>
        parseEndpoint(text.trim(), hasTls, hasCredentials),
    );
}

function isLoopback(address: string): boolean {
    const url = `http://${address}`;
    return (
        URL.canParse(url) &&
        /^(localhost|127(\.\d+){3}|\[::1\])$/.test(new URL(url).hostname)
    );
}

function parseEndpoint(
    text: string,
    hasTls: boolean,
    hasCredentials: boolean,
): URL {
    if (text.includes("@")) {
        throw new TypeError(
            "endpoint URLs must not contain credentials; " +
                "specify them separately",
        );
    }
    const isSecure = hasTls || (hasCredentials && !isLoopback(text));
    const scheme = isSecure ? "https" : "http";
    const url = text.includes("://") ? text : `${scheme}://${text}`;
    if (!/^https?:\/\/./i.test(url) || !URL.canParse(url)) {
        throw new TypeError(
            `invalid endpoint "${text}": expected a URL such as ` +
                "http://host:2379",
        );
    }
    const endpoint = new URL(url);
    if (hasTls && endpoint.protocol === "http:") {
        throw new TypeError(
            `endpoint "${text}" is unencrypted, but TLS is configured; ` +
                "use https:// or remove the TLS settings (caFile, tls, and " +
                "QUORATE_CA_FILE)",
        );
    }
    return endpoint;
}
