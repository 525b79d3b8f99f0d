// The messages of queues and schedules.

/** What a handler gets. In a test, write `new Message(Buffer.from("hi"))`. */
export class Message {
    constructor(
        /** The bytes that were sent. For a schedule: the due time in RFC 3339. */
        readonly value: Buffer,
        /** The same for each delivery of the message. */
        readonly id = "",
        /** 1 for the first delivery. */
        readonly attempt = 1,
        /** A fencing token, which rises with each delivery. */
        readonly token = 0,
        /** Aborts when the handler must stop. The attempt then counts as failed. */
        readonly signal: AbortSignal = new AbortController().signal,
    ) {}

    /** The value as UTF-8. Other bytes throw a TypeError. */
    get text(): string {
        return new TextDecoder("utf-8", { fatal: true }).decode(this.value);
    }

    /** Parses the value as JSON. */
    json<T = unknown>(): T {
        return JSON.parse(this.text);
    }
}
