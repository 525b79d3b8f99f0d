// Creates connection pools. Each serves a single address, which lets it skip most of the
// bookkeeping that Node's agent does for every request.

import type http from "node:http";
import type https from "node:https";
import type { Socket } from "node:net";
import { clamp } from "../base/time.js";

/** Members and proxies may close connections that have been idle for longer than this. */
const IDLE_CONNECTION_MS = 50_000;
/** How much sooner than the peer we close an idle connection, if the peer announces its limit. */
const IDLE_MARGIN_MS = 1000;

export function newAgent(
    { Agent }: typeof http | typeof https,
    options: https.AgentOptions,
): http.Agent {
    // An agent copies its options for every request, so we only add ours to new connections.
    const { servername } = options;
    const agent: http.Agent = new Agent({ keepAlive: true, servername });
    const connect = agent.createConnection.bind(agent);
    agent.createConnection = (target, callback) => {
        const socket = connect({ ...target, ...options }, callback) as Socket;
        // The agent closes a free connection when this fires. Its own `timeout` option would create
        // a new timer for every request.
        return socket.setTimeout(IDLE_CONNECTION_MS);
    };
    agent.keepSocketAlive = (socket: Socket) => Boolean(socket.unref());
    agent.getName = () => "pool";
    return agent;
}

/** Shortens a connection's idle time if its response has a header like `Keep-Alive: timeout=5`. */
export function applyIdleLimit({
    headers,
    socket,
}: http.IncomingMessage): void {
    const seconds = /^timeout=(\d+)/.exec(String(headers["keep-alive"]))?.[1];
    if (seconds === undefined) return;
    const ms = Number(seconds) * 1000 - IDLE_MARGIN_MS;
    socket.setTimeout(clamp(ms, 1, IDLE_CONNECTION_MS));
}
