// OpenTelemetry spans for requests.

import type * as OpenTelemetry from "@opentelemetry/api";
import { messageOf } from "../base/caught.js";
import type { Request } from "./request.js";

const otel = loadOpenTelemetry();

/** Opens a span and adds `traceparent`, if the caller is in a trace. */
export function traced<T>(
    request: Request,
    send: () => Promise<T>,
): Promise<T> {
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

function loadOpenTelemetry(): typeof OpenTelemetry | undefined {
    try {
        return require("@opentelemetry/api");
    } catch {
        return undefined; // It is an optional peer dependency.
    }
}
