// Requests, with nothing but Node.js: what all examples have in common, to be
// copied.
//
// QUORATE names the members, with commas between them. When one does not
// answer, the next is asked. QUORATE_TOKEN says who asks, if authentication is
// on.
import { setTimeout as pause } from "node:timers/promises";

export const members = (process.env.QUORATE ?? "http://127.0.0.1:2379").split(
  ",",
);
const token = process.env.QUORATE_TOKEN;
const common = {
  "Content-Type": "application/json",
  ...(token && { Authorization: `Bearer ${token}` }),
};

/** The server's no. `code` never changes, and /problems/{code} explains it. */
export class Refused extends Error {
  constructor({ detail, code }) {
    super(detail);
    this.code = code;
  }
}

/** Asks one member, once. Any error but Refused: there is no answer, or not now; whether anything was done is not known. */
export async function send(method, path, { body, headers, signal } = {}) {
  const member = members[0];
  const all = { ...common, ...headers };
  try {
    const answer = await fetch(member + path, {
      method,
      headers: all,
      body: body && JSON.stringify(body),
      signal,
    });
    if (answer.ok) return answer;
    const problem = await answer.json();
    throw problem.retryable ? new Error(problem.detail) : new Refused(problem);
  } catch (error) {
    // Another request may have found out already.
    if (!(error instanceof Refused) && member === members[0])
      members.push(members.shift());
    throw error.cause ?? error;
  }
}

/** The answer as a document. Asks until there is one, or `signal` says stop: only for what does no harm when it is done twice. */
export async function call(
  method,
  path,
  body,
  signal = new AbortController().signal,
) {
  for (;;) {
    try {
      const answer = await send(method, path, {
        body,
        signal: AbortSignal.any([signal, AbortSignal.timeout(60_000)]),
      });
      return JSON.parse((await answer.text()) || "null");
    } catch (error) {
      if (error instanceof Refused || signal.aborted) throw error;
      console.error(`${error.message}; asking again`);
      await pause(1000 / members.length);
    }
  }
}
