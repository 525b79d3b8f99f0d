// Gives the console tests access to the members, and provides a namespace for each test.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { promisify } from "node:util";

export const members = process.env.MEMBERS.split(",");
export const [member] = members;
// The origins that pages are allowed to send requests to.
export const origins = new Set(members);
export const json = { "content-type": "application/json" };

// Stops or starts `n1`, `n2`, or `n3` through the harness that launched them.
export const control = (...command) =>
  promisify(execFile)("python3", ["-m", "quorate_harness", ...command]);

let token;
export const signIn = (found) => {
  token = found;
};

export async function send(method, path, body, headers = json, at = member) {
  const content =
    body === undefined || typeof body === "string" || Buffer.isBuffer(body)
      ? body
      : JSON.stringify(body);
  const response = await fetch(at + path, {
    method,
    headers: {
      accept: "application/json",
      ...headers,
      ...(token && { authorization: `Bearer ${token}` }),
    },
    body: content,
  });
  const text = await response.text();
  assert.ok(response.ok, `${method} ${path}: ${response.status} ${text}`);
  return text && JSON.parse(text);
}

// Returns the claim ID for a session. We can use a fixed ID because no test needs two claims from
// one session on the same resource.
export const claimId = (session) => `${session}.console-test-claim`;

// Returns request helpers that are scoped to a namespace.
export function space(name) {
  const path = `/v1/ns/${name}`;
  const inside = (method, rest, body, headers) =>
    send(method, path + rest, body, headers);
  return {
    name,
    path,
    send: inside,
    session: async (name) =>
      (await inside("POST", "/sessions", { ttl: "10m", name })).id,
    claim: (lock, session, more) =>
      inside(
        "PUT",
        `/locks/${encodeURIComponent(lock)}/claims/${claimId(session)}`,
        { keep_position: true, ...more },
      ),
    open: (page, view, ...parts) =>
      page.goto(
        `${member}/console#/${[name, view, ...parts].map(encodeURIComponent).join("/")}`,
      ),
  };
}

export async function until(what, isSo, ms = 60_000) {
  for (const end = Date.now() + ms; Date.now() < end;) {
    if (await isSo()) return;
    await new Promise((wake) => setTimeout(wake, 25));
  }
  assert.fail(`not within ${ms} ms: ${what}`);
}
