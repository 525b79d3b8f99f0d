// Starts Swagger UI on the page /docs.

const root = new URL("..", import.meta.url).href;

/**
 * Sends a request through the proxy that served this page. The servers in the
 * OpenAPI document lack the path that a proxy may add.
 * @param {{ url: string, loadSpec?: boolean }} request
 */
function addPathPrefix(request) {
  if (!request.loadSpec) {
    const { pathname, search } = new URL(request.url, root);
    request.url = root + pathname.slice(1) + search;
  }
  return request;
}

SwaggerUIBundle({
  dom_id: "#docs",
  url: `${root}openapi.json`,
  deepLinking: true,
  docExpansion: "none",
  tryItOutEnabled: true,
  // The default sends the document's URL to a public service.
  validatorUrl: null,
  requestInterceptor: addPathPrefix,
});
