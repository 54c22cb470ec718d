package web

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

func TestBackup(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net := vtime.Net(t, 1).Node(0)
		if _, err := collections.NewMap[string, int](net, "stock"); err != nil {
			t.Fatal(err)
		}
		get := func(query string, opts ...Option) *httptest.ResponseRecorder {
			w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "http://localhost/api/backup"+query, nil)
			r.RemoteAddr = "127.0.0.1:1234"
			Handler(net, opts...).ServeHTTP(w, r)
			return w
		}
		if w := get(""); w.Code != http.StatusNotImplemented {
			t.Errorf("without the option: %d %s", w.Code, w.Body)
		}
		if w := get("?exclude=stock", Backups()); w.Code != http.StatusServiceUnavailable {
			t.Errorf("without groups: %d %s", w.Code, w.Body)
		}
		r, err := backup.NewReader(get("", Backups()).Body)
		if err == nil {
			err = r.Verify(t.Context())
		}
		if err != nil || r.Manifest().Groups[0].Name != "map stock" {
			t.Fatal(err)
		}
	})
}
