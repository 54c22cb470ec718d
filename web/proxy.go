package web

import (
	"net/http"
	"net/url"
	"strings"
)

// proxyHeaders are the request headers that reverse proxies add.
var proxyHeaders = []string{
	"Forwarded", "Via", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Port", "X-Forwarded-Prefix", "X-Forwarded-Proto",
	"X-Forwarded-Server", "X-Real-IP", originalURIHeader,
}

// proxyHeaderKeys and originalURIKey are the canonical forms, which can be looked up without an allocation.
var (
	proxyHeaderKeys = canonicalKeys(proxyHeaders)
	originalURIKey  = http.CanonicalHeaderKey(originalURIHeader)
)

func canonicalKeys(names []string) (keys []string) {
	for _, name := range names {
		keys = append(keys, http.CanonicalHeaderKey(name))
	}
	return keys
}

// originalURIHeader is the header in which a proxy can pass the request target that it received.
const originalURIHeader = "X-Original-URI"

// proxyEvidence describes the sign that a request came through a proxy. An empty result does not prove that the request
// is direct: a proxy that uses HTTP/1.1 and adds no header, or that forwards TCP connections, cannot be detected.
func proxyEvidence(r *http.Request) string {
	for i, key := range proxyHeaderKeys {
		if values := r.Header[key]; len(values) > 0 && values[0] != "" {
			return "the header " + proxyHeaders[i]
		}
	}
	// nginx without proxy_http_version adds no header, but sends this combination. Direct HTTP/1.0 clients such as ab and
	// curl --http1.0 omit the header, because closing is the default in that version.
	if !r.ProtoAtLeast(1, 1) && strings.EqualFold(r.Header.Get("Connection"), "close") {
		return `HTTP/1.0 with "Connection: close", as nginx sends by default`
	}
	return ""
}

// checkOriginalPath returns an error if the proxy reports a path in which it has decoded slashes or resolved dot
// segments. The request would then address a different collection than the client intended. Other rewrites, such
// as a removed prefix, are allowed.
func checkOriginalPath(r *http.Request) error {
	original, _, _ := strings.Cut(r.Header.Get(originalURIKey), "?")
	if original == "" {
		return nil
	}
	sent, received := ambiguousSegments(original), ambiguousSegments(escapedPath(r.URL))
	if sent <= received {
		return nil
	}
	return invalidf(originalURIHeader, "a proxy has changed the meaning of the path %.80q: use names without slashes, "+
		"or configure the proxy to forward the path without decoding it", original)
}

// ambiguousSegments counts the segments of an escaped path that a proxy splits or removes when it normalizes the path.
func ambiguousSegments(escaped string) (n int) {
	for segment := range strings.SplitSeq(escaped, "/") {
		if text, _ := url.PathUnescape(segment); text == "." || text == ".." || strings.Contains(text, "/") {
			n++
		}
	}
	return n
}

// escapedPath returns the path of u with its encoded slashes intact. [url.URL.EscapedPath] alone turns them into separators
// if the client has left any other character unescaped, such as | or a non-ASCII letter.
func escapedPath(u *url.URL) string {
	if decoded, err := url.PathUnescape(u.RawPath); u.RawPath == "" || err != nil || decoded != u.Path {
		return u.EscapedPath()
	}
	segments := strings.Split(u.RawPath, "/")
	for i, raw := range segments {
		text, _ := url.PathUnescape(raw) // The whole path is valid.
		segments[i] = strings.ReplaceAll((&url.URL{Path: text, RawPath: raw}).EscapedPath(), "/", "%2F")
	}
	return strings.Join(segments, "/")
}
