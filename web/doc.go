// Package web serves a live dashboard of a network and an HTTP API for its collections, functions and streams.
// Browsers, curl and programs in any language can use the API.
//
//	mux := http.NewServeMux()
//	mux.Handle("/mosaik/", web.Handler(net, web.Prefix("/mosaik/")))
//	log.Fatal(http.ListenAndServe("127.0.0.1:8080", mux))
//
// The command "mosaik web" runs the same handler as a standalone server. All assets are embedded in the binary,
// including the Python client (mosaik.py) and the JavaScript client (mosaik.mjs). The handler describes its API at
// api/openapi.json.
//
// Leases and idempotency keys are stored in the collections, so handlers on several nodes can serve the same clients
// behind a load balancer; see [Ready].
//
// # Access control
//
// In a network with a secret, the handler serves no client until it has [Token], [ScopedTokens], [Authorize] or
// [AllowLocalUsers]. In other networks, it serves the clients on the same host by default. It rejects cross-origin browser
// requests unless [Origins] allows them. Always set Token or Authorize behind a reverse proxy: the handler cannot
// detect every proxy, and the clients of a proxy on the same host would count as local.
//
// The manual is in docs/reference/http-api.md and docs/operate/dashboard.md in the repository.
package web
