#!/usr/bin/env node
// A service that lets only the holder of a lock write, and never asks who that
// is: fenced_service.mjs LOCK FILE [PORT]
//
//   curl -X PUT localhost:PORT -H "Fencing-Token: $TOKEN_JWS" --data 'what is
//   to be written'
//
// The token is `token_jws` of a grant, as members that have --fencing-key-files
// sign it. The service checks the signature with the published keys, which it
// asks for once, and remembers the highest token in the same file as what was
// written. A lower one is refused: its holder has lost the lock, and does not
// know it yet.
import { createPublicKey, verify } from "node:crypto";
import { existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";

const member = process.env.QUORATE ?? "http://127.0.0.1:2379";
const [lock, file, port = "0"] = process.argv.slice(2);
let keys = [];

class Stale extends Error {}

/** The public key of that name. One that is not known yet may be a new one. */
async function keyNamed(kid) {
  const known = () => keys.find((key) => key.kid === kid);
  if (!known())
    ({ keys } = await (await fetch(`${member}/.well-known/jwks.json`)).json());
  if (!known()) throw new Stale("the token was signed by somebody else");
  return createPublicKey({ key: known(), format: "jwk" });
}

/** What a token says, if it is genuine, good, and about this lock. */
async function read(token = "") {
  const [header, claims, signature] = token.split(".");
  const part = (encoded) =>
    JSON.parse(Buffer.from(encoded ?? "", "base64url").toString() || "null");
  if (part(header)?.alg !== "ES256" || part(header).typ !== "fencing+jwt")
    throw new Stale("no fencing token");
  const key = {
    key: await keyNamed(part(header).kid),
    dsaEncoding: "ieee-p1363",
  };
  const isGenuine = verify(
    "sha256",
    `${header}.${claims}`,
    key,
    Buffer.from(signature ?? "", "base64url"),
  );
  const said = part(claims);
  if (!isGenuine || said.lock !== lock || said.exp * 1000 < Date.now())
    throw new Stale("not a good token for this lock");
  return said;
}

/** Writes, unless a later holder has. Nothing else happens between the look and the write: this part never waits. */
function write({ token, epoch }, value) {
  const before = existsSync(file)
    ? JSON.parse(readFileSync(file))
    : { token: 0, epoch };
  // After a restore from a backup tokens begin anew; whether the file is of
  // before is for people to say.
  if (epoch !== before.epoch || token < before.token)
    throw new Stale(`token ${token} is older than ${before.token}`);
  writeFileSync(`${file}.new`, JSON.stringify({ token, epoch, value }), {
    flush: true,
  });
  renameSync(`${file}.new`, file);
}

const server = createServer(async (request, response) => {
  try {
    const value = await text(request);
    write(await read(request.headers["fencing-token"]), value);
    response.end("written\n");
  } catch (error) {
    response
      .writeHead(error instanceof Stale ? 412 : 400)
      .end(`${error.message}\n`);
  }
});
server.listen(Number(port), "127.0.0.1", () =>
  console.log(`http://127.0.0.1:${server.address().port}`),
);
