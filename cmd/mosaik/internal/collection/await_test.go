package collection

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

// A collection comes online although one request takes longer than checkInterval.
func TestAwaitDistantCollection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 2, testnet.Links(testnet.Link{Delay: 600 * time.Millisecond}))
		m, err := collections.NewMap[string, string](net.Node(0), "m")
		if err == nil {
			_, err = m.Put(t.Context(), "k", "v")
		}
		if err != nil {
			t.Fatal(err)
		}
		net.DiscoverAll(t.Context())
		conn, err := mapKind.Connect(net.Node(1), "m")
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		for _, extend := range []bool{false, true} {
			err := mapKind.await(t.Context(), net.Node(1), Config{Name: "m", Wait: 10 * time.Second, ExtendWait: extend, Log: io.Discard}, conn)
			if err != nil {
				t.Errorf("with ExtendWait %v: %v", extend, err)
			}
		}
	})
}
