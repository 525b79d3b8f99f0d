// The connections to one IP address.

import http from "node:http";
import https from "node:https";
import { isIP, type LookupFunction } from "node:net";
import { setImmediate } from "node:timers/promises";
import { LONGEST_TIMER_MS } from "../base/time.js";
import type { HostName } from "./host-name.js";

/** Members and proxies may close connections that are idle for longer. */
const IDLE_CONNECTION_MS = 50_000;

/**
 * Streams and long polls occupy a connection for long. They have their own pool, so
 * that they never take the idle connection that the next keepalive needs.
 */
export type Pool = "short" | "long";

/** One address of a member or a proxy, with its pools of connections. */
export class Endpoint {
    /** Empty until the name has resolved. */
    ip: string;
    /** If a connection to `ip` is refused or unreachable, the same attempt tries this. */
    fallbackIp?: string;
    isClosed = false;
    readonly #agents: Record<Pool, http.Agent>;
    readonly #module: typeof http | typeof https;
    readonly #prefix: string;

    constructor(readonly name: HostName) {
        const { host, url, tls } = name;
        this.ip = isIP(host) ? host : "";
        this.#module = url.protocol === "https:" ? https : http;
        this.#prefix = url.pathname.replace(/\/+$/, "");
        const options = {
            ...tls,
            keepAlive: true,
            timeout: IDLE_CONNECTION_MS,
            lookup: this.#lookUp,
            // With an endless attempt timeout, Node tries the fallback address only
            // after the first has failed, and never races the two on a slow link.
            autoSelectFamily: true,
            autoSelectFamilyAttemptTimeout: LONGEST_TIMER_MS,
        };
        const { Agent } = this.#module;
        this.#agents = { short: new Agent(options), long: new Agent(options) };
    }

    get address(): string {
        const { host, url } = this.name;
        return this.ip && this.ip !== host
            ? `${url.host} (${this.ip})`
            : url.host;
    }

    close(): void {
        this.isClosed = true;
        for (const agent of Object.values(this.#agents)) agent.destroy();
    }

    /** Makes the next request in this pool open a new connection. */
    closeIdle(pool: Pool): void {
        const { freeSockets } = this.#agents[pool];
        for (const socket of Object.values(freeSockets).flat())
            socket?.destroy();
    }

    /**
     * Drops the idle connections that the peer has closed. An event loop that was
     * blocked has not seen that yet, but it polls its sockets between two immediates.
     */
    async dropClosed(pool: Pool): Promise<void> {
        await setImmediate();
        await setImmediate();
        const { freeSockets } = this.#agents[pool];
        for (const socket of Object.values(freeSockets).flat())
            if (!socket?.readable) socket?.destroy();
    }

    open(
        pool: Pool,
        { method, path, headers }: http.RequestOptions,
    ): http.ClientRequest {
        return this.#module.request({
            hostname: this.name.host,
            port: this.name.url.port,
            method,
            headers,
            path: this.#prefix + path,
            agent: this.#agents[pool],
        });
    }

    /**
     * Replaces Node's DNS lookup, so that each connection goes to this endpoint's
     * address, while the Host header and TLS still use the name.
     */
    readonly #lookUp: LookupFunction = (_host, _options, callback) => {
        const resolved = this.ip ? Promise.resolve() : this.name.resolve();
        const addresses = () =>
            [this.ip, this.fallbackIp]
                .filter((ip) => ip !== undefined)
                .map((address) => ({ address, family: isIP(address) }));
        resolved.then(
            () => callback(null, addresses()),
            (error) => callback(error, []),
        );
    };
}
