package functions_test

import (
	"context"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/testnet"
)

// An error message names the function, the outcome and the cause, each exactly once.
func TestErrorMessages(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		serve(t, net.Node(0), "upper", func(_ context.Context, s string) (string, error) { return s, nil })
		closed := caller[string, string](t, net.Node(1), "upper")
		closed.Close()
		_, afterClose := call(t, time.Second, closed, "x")
		_, unserved := call(t, time.Second, caller[string, string](t, net.Node(1), "lower"), "x")
		_, mistyped := call(t, time.Second, caller[int, string](t, net.Node(0), "upper"), 1)
		for want, err := range map[string]error{
			`functions: call "upper": not begun: closed`:                                                 afterClose,
			`functions: call "lower": not begun: no node serves the function: context deadline exceeded`: unserved,
			`functions: call "upper": not begun: rejected by all handlers: ` + net.Node(0).Discovery().Describe(net.Node(0).ID()) + `: schema mismatch: ` +
				`the request: codec: incompatible types: the value is written as int64 and read as string`: mistyped,
		} {
			if err == nil || err.Error() != want {
				t.Errorf("got  %v\nwant %s", err, want)
			}
		}
	})
}
