//go:build linux

package clients

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
)

// The last error of a job is exactly its message, and the traceback is a separate field.
func TestLastError(t *testing.T) {
	eachClient(t, func(t *testing.T, c client) {
		s := newStore(t, 1, "")
		for _, part := range []string{"message", "traceback"} {
			t.Run(part, func(t *testing.T) { s.script(t, c, s.nodes[0].url, "lasterror", part).Finish() })
		}
		t.Run("earlier server", func(t *testing.T) {
			target, err := url.Parse(s.nodes[0].url)
			check(t, err)
			proxy := httputil.NewSingleHostReverseProxy(target)
			earlier := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				body, _ := io.ReadAll(r.Body)
				if strings.HasSuffix(r.URL.Path, "/fail") && bytes.HasPrefix(body, []byte("{")) {
					http.Error(w, `{"code":"invalid_argument","message":"the body must be the error message","effect":"none"}`, http.StatusBadRequest)
					return
				}
				r.Body = io.NopCloser(bytes.NewReader(body))
				proxy.ServeHTTP(w, r)
			}))
			s.script(t, c, earlier, "lasterror", "earlier").Finish()
		})
	})
}
