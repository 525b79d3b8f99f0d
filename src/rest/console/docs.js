// Starts Scalar, which renders the API reference on the page /docs.

// A proxy may serve the member below a path, which the OpenAPI document lacks.
const root = new URL("..", import.meta.url).href;

Scalar.createApiReference("#docs", {
  url: `${root}openapi.json`,
  servers: [{ url: root.replace(/\/$/, "") }],
  documentDownloadType: "direct",
  // Scalar has no options for these. The first two rules move the headers, which
  // few requests need, below the body. The last one wraps the line of an event.
  customCss: `
    .operation-details:has(> .request-body) { display: flex; flex-direction: column; }
    .operation-details > :has([id*=".headers."]), .request-body ~ * { order: 1; }
    .response-card :is(pre, code) { white-space: pre-wrap !important; overflow-wrap: anywhere; }
  `,
  featuredClients: [
    "shell/curl",
    "go/native",
    "java/nethttp",
    "python/requests",
    "js/fetch",
  ],
  authentication: { preferredSecurityScheme: "bearer" },
  // A token must not outlive the page.
  persistAuth: false,
  // These would contact Scalar's servers.
  withDefaultFonts: false,
  telemetry: false,
  agent: { disabled: true },
  mcp: { disabled: true },
  showDeveloperTools: "never",
  hideClientButton: true,
});
