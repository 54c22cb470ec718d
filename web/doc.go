// Package web serves a page that shows a network while it runs, and an HTTP interface by which browsers, curl and
// programs in any language take part in it.
//
//	http.Handle("/mosaik/", web.Handler(net, web.Prefix("/mosaik/")))
//	log.Fatal(http.ListenAndServe("127.0.0.1:8080", nil))
//
// The command "mosaik web" serves the same without a program. Page and interface come from the binary: nothing is loaded
// from elsewhere.
//
// Without [Token] or [Authorize] only programs and browsers on the same machine are answered. Requests that come from
// pages of other web sites are refused, see [Origins]. Behind a reverse proxy always set Token or Authorize: the handler
// cannot detect every proxy, and the clients of one that runs on the same host would count as local.
//
// The manual is docs/web.md.
package web
