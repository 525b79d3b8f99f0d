// A shop with a locked job, an elected worker, a queue and live settings.

import Fastify from "fastify";
import { once } from "node:events";
import { setTimeout } from "node:timers/promises";
import { type Held, LockHeld, type Message, Quorate } from "quorate";

const port = Number(process.env.PORT ?? 8080);
const ttlMs = Number(process.env.SESSION_TTL ?? 30) * 1000;

// The end of this module finishes open orders, resigns, and closes the session.
await using q = new Quorate({ ttlMs });

const settings = await q.config("shop/prod", {
    model: { greeting: "string", workMillis: "integer" },
});
const terminated = once(process, "SIGTERM");
q.election("reporter").run(`127.0.0.1:${port}`, lead);
q.queue("orders").work(handleOrder, { workers: 4, maxAttempts: 5 });

const app = Fastify({ return503OnClosing: false });

app.get("/health", async () => ({}));

app.get("/greeting", async () => ({ greeting: settings.current.greeting }));

app.post("/restock", async (_request, reply) => {
    try {
        await using held = await q.lock("stock", { waitMs: 10_000 });
        const { token, signal } = held;
        record("restock-began", { token });
        await doWork(signal);
        record("restock-ended", { token });
        return { token };
    } catch (error) {
        if (error instanceof LockHeld) reply.code(409);
        throw error;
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

async function lead({ token, signal }: Held): Promise<void> {
    record("lead-began", { token });
    if (!signal.aborted) await once(signal, "abort");
    record("lead-ended", { token });
}

function doWork(signal: AbortSignal): Promise<void> {
    return setTimeout(settings.current.workMillis, undefined, { signal });
}

function record(event: string, fields?: object): void {
    console.log(JSON.stringify({ event, ...fields }));
}
