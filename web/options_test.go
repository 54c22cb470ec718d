package web

import (
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// The page uses OPTIONS to find out whether it may edit a collection.
func TestOptionsListsAllowedMethods(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net := vtime.Net(t, 1).Node(0)
		all, reader := serve(t, net), serve(t, net, ReadOnly())
		for _, c := range []struct {
			client      *client
			path, allow string
		}{
			{all, "api/maps/m?key=a", "GET, HEAD, PUT, DELETE, OPTIONS"},
			{reader, "api/maps/m?key=a", "GET, HEAD, OPTIONS"}, {reader, "api/status", "GET, HEAD, OPTIONS"},
			{reader, "api/functions/f", "OPTIONS"},
		} {
			if res, text := c.client.do("OPTIONS", c.path, ""); res.StatusCode != 204 || res.Header.Get("Allow") != c.allow {
				t.Errorf("%s: got %d %s, allowed %q, want %q", c.path, res.StatusCode, text, res.Header.Get("Allow"), c.allow)
			}
		}
		if res, _ := all.do("OPTIONS", "api/nothing", ""); res.StatusCode != 404 {
			t.Errorf("unknown path: got %d, want 404", res.StatusCode)
		}
	})
}
