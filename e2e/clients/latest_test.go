//go:build linux

package clients

import (
	"context"
	"net/http/httptest"
	"strconv"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

// A slow reader skips outdated items and ends with the last item of each key, also if its connection breaks.
func TestSlowReaderGetsLatestItems(t *testing.T) {
	const last = 500
	eachClient(t, func(t *testing.T, c client) {
		for _, mode := range []string{"blocking", "async"} {
			t.Run(mode, func(t *testing.T) {
				net := testnet.Loopback(t, 1).Node(0)
				p := must[*streams.Producer[quote]](t)(streams.Produce[quote](net, streams.Named("prices"),
					streams.OnLag(streams.KeepLatest), streams.WithKey(func(q quote) string { return q.Symbol })))
				server := httptest.NewServer(web.Handler(net))
				t.Cleanup(server.Close)
				script := proctest.Start(t, c.command(t, server.URL, "latest", mode, strconv.Itoa(last)))
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
				defer cancel()
				for cents := range int64(last + 1) {
					check(t, p.Send(ctx, quote{"a", cents}))
					check(t, p.Send(ctx, quote{"b", cents}))
					time.Sleep(time.Millisecond) // The server would replace the items of a burst itself.
					if cents == last*3/4 {
						server.CloseClientConnections()
					}
				}
				script.Finish()
			})
		}
	})
}
