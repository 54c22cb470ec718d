package alerts

import (
	"context"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/web"
)

// httpFaults sends requests with a wrong token, and requests to a server whose login service is unavailable.
func httpFaults(w *testEnv) []fault {
	s := w.service("http", 2)
	requests := func(node int, access web.Option) func() {
		return func() {
			handler := web.Handler(s.Node(node), access)
			w.repeat(100*time.Millisecond, func(ctx context.Context) {
				r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/api/about", nil)
				r.Header.Set("Authorization", "Bearer the-previous-token")
				handler.ServeHTTP(httptest.NewRecorder(), r)
			})
		}
	}
	unavailable := func(*http.Request) error {
		return &functions.Error{Code: functions.Unavailable, Message: "the login service is down"}
	}
	return []fault{
		{[]string{"MosaikHTTPRequestsDenied http0"}, requests(0, web.Token("the-current-token-of-the-server"))},
		{[]string{"MosaikHTTPRequestsFail http1"}, requests(1, web.Authorize(unavailable))},
	}
}
