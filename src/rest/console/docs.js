// Starts Scalar, which renders the API reference at /docs.

// A proxy may serve the member under a path prefix that the OpenAPI document doesn't know about.
const root = new URL("..", import.meta.url).href;

const documentUrl = `${root}openapi.json`;

// Two readers who sent the document's example ID would both hold the lock.
const exampleClaimId = "0b7c5a1e-93d4-4f6b-8a20-5e1f7c3d9b42";
const ownClaimId = crypto
  .getRandomValues(new BigUint64Array(2))
  .reduce((id, part) => id + part.toString(16).padStart(16, "0"), "");

/**
 * Returns a `curl` command for a stream. The one that Scalar generates lacks `-N`, so events would
 * sit in curl's buffer when its output is piped.
 *
 * @param {string} path
 * @param {Json[]} parameters
 */
function streamCommand(path, parameters = []) {
  for (const { name, example } of parameters)
    path = path.replace(`{${name}}`, example);
  const url =
    root + path.slice(1) + (path === "/v1/watch" ? "?prefix=app/" : "");
  return `curl -N '${url}' \\\n  --header 'Authorization: Bearer YOUR_SECRET_TOKEN'`;
}

/**
 * Makes Scalar's requests, adding our commands for streams and the reader's own claim ID to the
 * OpenAPI document.
 *
 * @type {typeof fetch}
 */
async function customFetch(input, options) {
  const response = await fetch(input, options);
  if (input !== documentUrl || !response.ok) return response;
  const text = await response.text();
  const api = JSON.parse(text.replaceAll(exampleClaimId, ownClaimId));
  for (const [path, { get }] of Object.entries(api.paths))
    if (get?.responses[200]?.["x-events"])
      get["x-codeSamples"] = [
        {
          lang: "shell",
          label: "curl",
          source: streamCommand(path, get.parameters),
        },
      ];
  return Response.json(api);
}

Scalar.createApiReference("#docs", {
  url: documentUrl,
  customFetch,
  servers: [{ url: root.replace(/\/$/, "") }],
  documentDownloadType: "direct",
  // Scalar has no options for these tweaks. The first two rules move the headers, which are rarely
  // needed, below the body. The last rule wraps event lines.
  customCss: `
    .operation-details:has(> .request-body) { display: flex; flex-direction: column; }
    .operation-details > :has([id*=".headers."]), .request-body ~ * { order: 1; }
    .response-card :is(pre, code), .whitespace-pre-wrap { white-space: pre-wrap !important; overflow-wrap: anywhere; }
  `,
  featuredClients: [
    "shell/curl",
    "go/native",
    "java/nethttp",
    "python/requests",
    "js/fetch",
  ],
  authentication: { preferredSecurityScheme: "bearer" },
  // The token must not outlive the page.
  persistAuth: false,
  // These features are disabled because they would contact Scalar's servers.
  withDefaultFonts: false,
  telemetry: false,
  agent: { disabled: true },
  mcp: { disabled: true },
  showDeveloperTools: "never",
  hideClientButton: true,
});
