// Creates OpenTelemetry spans for requests.

import { hasCode, messageOf } from "../base/caught.js";
import type { Request } from "./request.js";

type OpenTelemetry = typeof import("@opentelemetry/api");

/** The API, or undefined if it isn't installed. It's a promise until we know which. */
let openTelemetry: OpenTelemetry | undefined | Promise<unknown> =
    loadOpenTelemetry().then((api) => (openTelemetry = api));

/**
 * Sends a request, adding a span and a `traceparent` header only if the caller is already in a
 * trace.
 */
export function traced<T>(
    request: Request,
    send: () => Promise<T>,
): Promise<T> {
    const otel = openTelemetry;
    if (otel instanceof Promise) return otel.then(() => traced(request, send));
    if (!otel?.trace.getActiveSpan()) return send();
    const attributes = {
        "http.request.method": request.method,
        "url.path": request.path.split("?")[0],
    };
    const tracer = otel.trace.getTracer("quorate");
    const name = `quorate ${request.method}`;
    const options = { kind: otel.SpanKind.CLIENT, attributes };
    return tracer.startActiveSpan(name, options, async (span) => {
        otel.propagation.inject(otel.context.active(), request.headers);
        try {
            return await send();
        } catch (error) {
            // This is the normal result of each poll during a healthy wait.
            if (hasCode(error, "wait-timeout")) throw error;
            span.setStatus({
                code: otel.SpanStatusCode.ERROR,
                message: messageOf(error),
            });
            throw error;
        } finally {
            span.end();
        }
    });
}

/**
 * Loads OpenTelemetry with a dynamic import, because an ESM bundle has no `require`. In the
 * CommonJS build, this compiles to `require`.
 */
async function loadOpenTelemetry() {
    try {
        return await import("@opentelemetry/api");
    } catch {
        return undefined; // it's an optional peer dependency
    }
}
