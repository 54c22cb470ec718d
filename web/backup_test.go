package web

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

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

// backupReceiver checks that the deadline is cleared after each write.
type backupReceiver struct {
	*httptest.ResponseRecorder
	leftSet int // writes whose deadline was still set when the next write began
	written bool
}

func (r *backupReceiver) SetWriteDeadline(at time.Time) error {
	if r.written && !at.IsZero() {
		r.leftSet++
	}
	r.written = false
	return nil
}

func (r *backupReceiver) Write(p []byte) (int, error) {
	r.written = true
	return r.ResponseRecorder.Write(p)
}

// A download that the client aborts is not recorded, even if all writes succeed. No deadline runs between two writes, because
// HTTP/2 would reset the stream while a large state is encoded.
func TestBackupDownload(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := vtime.Net(t, 1).Node(0)
		m, err := collections.NewMap[string, int](net, "stock")
		if err == nil {
			err = m.When().Online(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, abortAfter := range []time.Duration{receiverGrace * 9 / 10, receiverGrace * 11 / 10} {
			ctx, cancel := context.WithTimeout(t.Context(), abortAfter)
			defer cancel()
			w, r := &backupReceiver{ResponseRecorder: httptest.NewRecorder()}, httptest.NewRequestWithContext(ctx, "GET", "http://localhost/api/backup", nil)
			r.RemoteAddr = "127.0.0.1:1234"
			aborted := func() (aborted bool) {
				defer func() { aborted = recover() != nil }()
				Handler(net, Backups()).ServeHTTP(w, r)
				return false
			}()
			recorded := !net.Status().Groups[0].LastBackup.IsZero()
			if aborted == recorded || aborted != (abortAfter < receiverGrace) || w.leftSet > 0 {
				t.Errorf("client leaves after %v: aborted %v, recorded %v, %d deadlines left set", abortAfter, aborted, recorded, w.leftSet)
			}
		}
	})
}
