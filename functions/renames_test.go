package functions_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/testnet"
)

// These types are versions of one type.
type (
	chargeInCents struct {
		Account string
		Cents   int64
	}
	chargeRenamed struct {
		Account string
		Amount  int64
	}
	chargeTagged struct {
		Account string
		Amount  int64 `mosaik:"Cents"`
	}
	chargeWithBoth struct {
		Account       string
		Cents, Amount int64
	}
)

// A renamed field in the request or the response fails the call before it starts, and both remedies of the error work.
func TestRenamedFieldInFunction(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		ctx := t.Context()
		unary := serve(t, net.Node(0), "charge", func(_ context.Context, q chargeInCents) (chargeInCents, error) { return q, nil })
		streaming, err := functions.ServeStream(net.Node(0), "charges", func(_ context.Context, q chargeInCents, send func(chargeInCents) error) error {
			return send(q)
		})
		if err != nil {
			t.Fatal(err)
		}
		wantRejected := func(part string, err error) {
			t.Helper()
			if !errors.Is(err, functions.ErrNotBegun) || !errors.Is(err, functions.ErrTypeMismatch) {
				t.Errorf("a renamed field in %s: got %v", part, err)
				return
			}
			for _, want := range []string{part, "`mosaik:\"Cents\"`", "declare, set and read both fields"} {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("%q does not contain %q", err, want)
				}
			}
		}
		for _, node := range net.Nodes() {
			_, err := caller[chargeRenamed, chargeInCents](t, node, "charge").Call(ctx, chargeRenamed{"ann", 500})
			wantRejected("the request", err)
			_, err = caller[chargeInCents, chargeRenamed](t, node, "charge").Call(ctx, chargeInCents{"ann", 500})
			wantRejected("the response", err)
			for _, err := range caller[chargeInCents, chargeRenamed](t, node, "charges").CallStream(ctx, chargeInCents{"ann", 500}) {
				wantRejected("the response", err)
			}
		}
		if served := unary.Stats().Served + streaming.Stats().Served; served != 0 {
			t.Errorf("%d calls have run", served)
		}

		got, err := caller[chargeTagged, chargeWithBoth](t, net.Node(1), "charge").Call(ctx, chargeTagged{"ann", 500})
		if want := (chargeWithBoth{"ann", 500, 0}); got != want || err != nil {
			t.Errorf("with the remedies: got %+v, %v, want %+v", got, err, want)
		}
	})
}
