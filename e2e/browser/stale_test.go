package browser

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mosaik-go/mosaik/collections"
)

// Without a quorum, each view shows the data that the server has, and says that it may be stale.
func TestViewsWithoutQuorum(t *testing.T) {
	c := openConsole(t)
	must(must(collections.NewMap[string, string](c.net, "a")).Put(t.Context(), "k", "in-the-map"))
	must(must(collections.NewCell[string](c.net, "a")).Store(t.Context(), "in-the-cell"))
	must(must(collections.NewPriorityQueue[int, string, string](c.net, "a")).Push(t.Context(), 1, "in-the-queue", ""))
	must(must(collections.NewLog[string](c.net, "a")).Append(t.Context(), "in-the-log"))
	var offline atomic.Bool
	c.intercept.Store(new(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if isRead := r.Method == http.MethodGet && strings.Count(r.URL.Path, "/") > 2; isRead && offline.Load() {
			if r.URL.Query().Get("strong") != "false" {
				http.Error(w, `{"message":"no quorum"}`, http.StatusServiceUnavailable)
				return
			}
			w.Header().Set("Mosaik-Stale", "true")
		}
		next.ServeHTTP(w, r)
	}))
	offline.Store(true)
	const notice = "this data may be stale"
	var page *tab
	for _, view := range [][2]string{{"map", "in-the-map"}, {"cell", "in-the-cell"}, {"log", "No quorum\\."}, {"queue", "in-the-queue"}} {
		page = c.signIn("collections/" + view[0] + "/a")
		page.shows(notice + "[^]*" + view[1])
	}
	offline.Store(false)
	page.wait("the end of the notice", "!document.body.innerText.includes('"+notice+"')")
}
