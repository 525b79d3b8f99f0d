// OpenTelemetry spans for requests.

import { hasCode, messageOf } from "../base/caught.js";
import type { Request } from "./request.js";

const openTelemetry = loadOpenTelemetry();

/** Opens a span and adds `traceparent`, if the caller is in a trace. */
export async function traced<T>(
    request: Request,
    send: () => Promise<T>,
): Promise<T> {
    const otel = await openTelemetry;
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
            // Each poll of a healthy wait ends like this.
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

/** An ESM bundle has no `require`. In the CommonJS build, this import becomes one. */
async function loadOpenTelemetry() {
    try {
        return await import("@opentelemetry/api");
    } catch {
        return undefined; // It is an optional peer dependency.
    }
}
