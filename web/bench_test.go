package web

import (
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

// discardWriter is a reusable http.ResponseWriter that keeps only the status.
type discardWriter struct {
	header http.Header
	status int
}

func (w *discardWriter) Header() http.Header         { return w.header }
func (w *discardWriter) WriteHeader(status int)      { w.status = status }
func (w *discardWriter) Write(p []byte) (int, error) { return len(p), nil }

// BenchmarkHandler measures the handler on a map with one member, without net/http.
func BenchmarkHandler(b *testing.B) {
	node := testnet.Loopback(b, 1).Node(0)
	m := valueOf[*collections.Map[string, string]](b)(collections.NewMap[string, string](node, "m", collections.WithGroup(groups.BootstrapAlone())))
	value := strings.Repeat("v", 100)
	valueOf[collections.Outcome[string]](b)(m.Put(b.Context(), "k", value))
	const token = "a-token-for-the-benchmark"
	h := Handler(node, Token(token), RateLimit(0))
	for _, name := range []string{"GET", "PUT", "PUT keyed"} {
		b.Run(name, func(b *testing.B) {
			method, withKey := strings.CutSuffix(name, " keyed")
			text, body := `"`+value+`"`, new(strings.Reader)
			r := localRequest(method, "/api/maps/m?key=k", text, "Authorization", "Bearer "+token, "Content-Type", "application/json")
			r.Body = io.NopCloser(body)
			w := &discardWriter{header: make(http.Header)}
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				body.Reset(text)
				if withKey {
					r.Header.Set(idempotencyKeyHeader, strconv.Itoa(i))
				}
				clear(w.header)
				h.ServeHTTP(w, r)
				if w.status != http.StatusOK {
					b.Fatalf("got the status %d", w.status)
				}
			}
		})
	}
}
