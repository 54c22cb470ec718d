//go:build unix

package clients

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync"
	"testing"
)

// Concurrent appends share requests, and a cursor that has caught up keeps its connection. The functions in testdata/appends.py
// and testdata/appends.mjs describe the cases.
func TestAppends(t *testing.T) {
	eachClient(t, func(t *testing.T, c client) {
		s := newStore(t, 1, "")
		names := []string{"shared", "own_errors", "own_cancellation", "live_cursor"}
		if c == python {
			names = append(names, "threads", "interrupted_thread", "canceled_sender", "token_timeout", "exit_in_sender", "quiet_sender")
		} else {
			names = append(names, "rounds", "fake_timers")
		}
		for _, name := range names {
			t.Run(name, func(t *testing.T) {
				s.script(t, c, s.nodes[0].url, "appends", name).Finish()
			})
		}
	})
}

// The first attempt of a shared request gets no response, and a later one is rejected. All valid appends succeed, exactly once.
func TestRejectionAfterLostResponse(t *testing.T) {
	eachClient(t, func(t *testing.T, c client) {
		s := newStore(t, 1, "")
		target, err := url.Parse(s.nodes[0].url)
		check(t, err)
		backend := httputil.NewSingleHostReverseProxy(target)
		for _, name := range []string{"bad_neighbor", "applied_before_rejection", "delayed_beyond_rejection"} {
			t.Run(name, func(t *testing.T) {
				var mu sync.Mutex
				var deliverFirst func() // sends the first attempt to the node, and drops the response
				// intercept reports whether a proxy with a lower size limit rejects a request.
				intercept := func(r *http.Request, body []byte) bool {
					mu.Lock()
					defer mu.Unlock()
					isShared := bytes.Contains(body, []byte(`"marker"`)) && bytes.Contains(body, []byte(","))
					if isShared && deliverFirst == nil {
						first := r.Clone(t.Context())
						first.Body = io.NopCloser(bytes.NewReader(body))
						deliverFirst = sync.OnceFunc(func() { backend.ServeHTTP(httptest.NewRecorder(), first) })
						if name != "delayed_beyond_rejection" {
							deliverFirst()
						}
						panic(http.ErrAbortHandler)
					}
					if deliverFirst != nil && string(body) == `["marker"]` {
						deliverFirst()
					}
					return isShared && name != "bad_neighbor"
				}
				proxy := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					body, _ := io.ReadAll(r.Body) // The node rejects an incomplete body.
					r.Body = io.NopCloser(bytes.NewReader(body))
					if intercept(r, body) {
						http.Error(w, "too large", http.StatusRequestEntityTooLarge)
						return
					}
					backend.ServeHTTP(w, r)
				}))
				s.script(t, c, proxy, "appends", name).Finish()
				mu.Lock()
				defer mu.Unlock()
				if deliverFirst == nil {
					t.Error("no response was lost")
				}
			})
		}
	})
}
