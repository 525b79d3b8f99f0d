// A small shop showing Quorate's locks, elections, queues, and live configuration.

import Fastify from "fastify";
import { once } from "node:events";
import { setTimeout } from "node:timers/promises";
import {
    type Held,
    LockHeld,
    LockLost,
    type Message,
    Problem,
    Quorate,
    QuorateError,
} from "quorate-client";

const port = Number(process.env.PORT ?? 8080);
const ttlMs = Number(process.env.SESSION_TTL ?? 30) * 1000;
const stockKey = "/shop/stock";
const reportKey = "/shop/report";
const reportIntervalMs = 1000;

// On exit, the client finishes in-flight orders, steps down, and closes its session.
await using q = new Quorate({ ttlMs });

const settings = await q.config("shop/prod", {
    model: { greeting: "string", workMillis: "integer" },
});
const terminated = once(process, "SIGTERM");
q.election("reporter").run(`127.0.0.1:${port}`, lead);
q.queue("orders").work(handleOrder, { workers: 4, maxAttempts: 5 });

const app = Fastify({ return503OnClosing: false });

app.setErrorHandler(async (error, _request, reply) => {
    if (!(error instanceof QuorateError)) throw error;
    let { message } = error;
    // The server may reject a fenced write before the SDK notices the lock is gone.
    const isStale =
        error instanceof Problem && error.code === "fencing-token-stale";
    if (isStale || error instanceof LockLost)
        message = `lost the stock lock: ${message}`;
    reply.code(error instanceof LockHeld ? 409 : 503);
    return { error: message };
});

app.get("/health", async () => ({}));

app.get("/greeting", async () => ({ greeting: settings.current.greeting }));

app.post("/restock", async () => {
    const held = await q.lock("stock", { waitMs: 10_000 });
    const { token, signal } = held;
    try {
        record("restock-began", { token });
        const stock = (await readStock(signal)) + 1;
        await doWork(signal);
        // If we've lost the lock since the read, our count may be out of date.
        // The fence makes Quorate reject the write in that case.
        await q.kv.put(stockKey, stock, { fence: held, signal });
        return { stock, token };
    } finally {
        record("restock-ended", { token });
        await held.release(); // Throws LockLost if we lost the lock along the way.
    }
});

app.post("/orders", async (request, reply) => {
    await q.queue("orders").send(request.body);
    return reply.code(202).send();
});

await app.listen({ host: "127.0.0.1", port });
await terminated;
await app.close();

async function handleOrder(message: Message): Promise<void> {
    await doWork(message.signal);
    record("order", { order: message.text, attempt: message.attempt });
}

async function lead(term: Held): Promise<void> {
    // The signal aborts when we lose leadership or the service shuts down.
    const { token, signal } = term;
    record("lead-began", { token });
    while (!signal.aborted) {
        try {
            const report = { stock: await readStock(signal), token };
            // The fence keeps a former leader from overwriting a newer report.
            await q.kv.put(reportKey, report, { fence: term, signal });
            record("report", report);
        } catch (error) {
            if (!signal.aborted)
                console.error("failed to write the report:", error);
        }
        await setTimeout(reportIntervalMs, undefined, { signal }).catch(
            () => {},
        );
    }
    record("lead-ended", { token });
}

async function readStock(signal: AbortSignal): Promise<number> {
    const entry = await q.kv.get(stockKey, { signal });
    return entry ? JSON.parse(entry.value.toString()) : 0;
}

function doWork(signal: AbortSignal): Promise<void> {
    return setTimeout(settings.current.workMillis, undefined, { signal });
}

function record(event: string, fields?: object): void {
    console.log(JSON.stringify({ event, ...fields }));
}
