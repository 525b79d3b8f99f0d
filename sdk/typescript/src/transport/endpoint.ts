// Manages the connections to one IP address.

import http from "node:http";
import https from "node:https";
import { isIP, type LookupFunction } from "node:net";
import { setImmediate } from "node:timers/promises";
import { LONGEST_TIMER_MS } from "../base/time.js";
import { newAgent } from "./agent.js";
import type { HostName } from "./host-name.js";

/**
 * Streams and long polls tie up a connection, so they get a separate pool. That way, they never
 * take the idle connection that the next keepalive needs.
 */
export type Pool = "short" | "long";

/** One address of a member or proxy, along with its connection pools. */
export class Endpoint {
    /** The IP address, which is empty until the name has been resolved. */
    ip: string;
    /**
     * The address to try within the same attempt if `ip` refuses the connection or is unreachable.
     */
    fallbackIp?: string;
    isClosed = false;
    readonly #agents: Record<Pool, http.Agent>;
    readonly #module: typeof http | typeof https;
    readonly #port: string;
    readonly #prefix: string;

    constructor(readonly name: HostName) {
        const { host, url, tls } = name;
        this.ip = isIP(host) ? host : "";
        this.#module = url.protocol === "https:" ? https : http;
        this.#port = url.port;
        this.#prefix = url.pathname.replace(/\/+$/, "");
        const options = {
            // An IP address can't be a TLS server name.
            servername: this.ip ? "" : host,
            ...tls,
            lookup: this.#lookUp,
            // The attempt timeout is effectively infinite, so Node only tries the fallback after
            // the first address fails, and never races the two on a slow link.
            autoSelectFamily: true,
            autoSelectFamilyAttemptTimeout: LONGEST_TIMER_MS,
        };
        const create = () => newAgent(this.#module, options);
        this.#agents = { short: create(), long: create() };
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

    /** Closes the pool's idle connections, so that its next request has to open a new one. */
    closeIdle(pool: Pool): void {
        const { freeSockets } = this.#agents[pool];
        for (const socket of Object.values(freeSockets).flat())
            socket?.destroy();
    }

    /**
     * Drops idle connections that the peer has closed. If the event loop was blocked until just
     * now, it won't have noticed that they're closed. We therefore wait for two immediates, which
     * lets the loop poll its sockets between them.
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
        method: string,
        path: string,
        headers: Record<string, string>,
    ): http.ClientRequest {
        const outgoing = this.#module.request({
            host: this.name.host,
            port: this.#port,
            method,
            headers,
            path: this.#prefix + path,
            agent: this.#agents[pool],
        });
        // HTTP/1.1 connections are persistent by default.
        if (!headers.connection) outgoing.removeHeader("connection");
        return outgoing;
    }

    /**
     * Overrides Node's DNS lookup so that connections go to this endpoint's address, while the Host
     * header and TLS still use the name.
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
