package web

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// A download survives a pause of its receiver, but a stalled download neither lasts forever nor blocks a shutdown.
func TestBackupWaitsForPausedReceiver(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		pause              time.Duration
		shutdown, complete bool
	}{
		"paused":                    {pause: 9 * time.Minute, complete: true},
		"stalled":                   {pause: 11 * time.Minute},
		"reading during a shutdown": {pause: 10 * time.Second, shutdown: true, complete: true},
		"stalled during a shutdown": {pause: 20 * time.Second, shutdown: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				node := vtime.Net(t, 1).Node(0)
				m, err := collections.NewMap[string, string](node, "stock")
				if err == nil {
					_, err = m.Put(t.Context(), "k", strings.Repeat("x", 600<<10)) // several frames of the backup session
				}
				if err != nil {
					t.Fatal(err)
				}
				server, _ := startServer(t, Handler(node, Backups()), (*httptest.Server).Start)
				defer server.Close()
				conn, serverEnd := net.Pipe() // has no buffer, so the server's write blocks at once
				defer conn.Close()
				server.Listener.(*memListener).conns <- memConn{serverEnd}
				fmt.Fprint(conn, "GET /api/backup HTTP/1.1\r\nHost: localhost\r\n\r\n")
				resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
				if err != nil {
					t.Fatal(err)
				}
				defer resp.Body.Close()

				start := time.Now()
				if c.shutdown {
					ctx, cancel := context.WithTimeout(t.Context(), c.pause)
					defer cancel()
					if err := server.Config.Shutdown(ctx); err != nil && !c.complete {
						t.Errorf("the download has blocked the shutdown: %v", err)
					}
				}
				time.Sleep(c.pause - time.Since(start))
				r, err := backup.NewReader(resp.Body)
				if err == nil {
					err = r.Verify(t.Context())
				}
				if complete := err == nil; complete != c.complete {
					t.Errorf("got the error %v, want a complete download: %t", err, c.complete)
				}
			})
		})
	}
}
