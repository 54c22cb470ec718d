package functions_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/testnet"
)

// Nearest finds the nearest handler even if the caller has no connection to it yet.
func TestNearestIsMeasured(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const others = 20
		net := testnet.Simulated(t, 0)
		net.Add()
		var opts []mosaik.Option
		for i := 1; i <= others; i++ {
			n := net.Add(opts...)
			if i == 1 {
				opts = append(opts, mosaik.WithBootstrap(n.Addr()))
			}
			net.SetLink(0, i, testnet.Link{Delay: time.Duration(others+1-i) * 4 * time.Millisecond})
			if _, err := functions.Serve(n, "which", func(context.Context, string) (int, error) { return i, nil }); err != nil {
				t.Fatal(err)
			}
		}
		if err := net.Node(0).Discovery().Dial(t.Context(), net.Node(1).Addr()); err != nil {
			t.Fatal(err)
		}
		c, err := functions.NewCaller[string, int](net.Node(0), "which", functions.Nearest())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		time.Sleep(3 * time.Second)
		for range 5 {
			if handler, err := c.Call(t.Context(), ""); err != nil || handler != others {
				t.Errorf("handler %d responded, %v; want %d, the nearest", handler, err, others)
			}
		}
	})
}
