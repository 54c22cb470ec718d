package sizetest

import (
	"context"
	"encoding/json"
	"reflect"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

// blobTx stands for an Ethereum transaction with a sidecar.
type blobTx struct {
	Nonce uint64
	Blobs [][128 << 10]byte
}

func TestBlobs(t *testing.T) {
	simulate(t, 2, func(t *testing.T, net *testnet.Sim) {
		block := []blobTx{{1, make([][128 << 10]byte, 6)}, {2, make([][128 << 10]byte, 6)}}
		block[1].Blobs[5][1000] = 7
		p := must(streams.Produce[[]blobTx](net.Node(0)))(t)
		c := must(streams.Consume[[]blobTx](net.Node(1)))(t)
		check(t, p.Send(t.Context(), block))
		if !reflect.DeepEqual(must(c.Recv(t.Context()))(t), block) {
			t.Error("the transactions have changed")
		}
	})
}

func TestLargestItems(t *testing.T) {
	for name, policy := range map[string]streams.Policy{"Block": streams.Block, "KeepLatest": streams.KeepLatest} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 2, func(t *testing.T, net *testnet.Sim) {
				p := must(streams.Produce[string](net.Node(0), streams.OnLag(policy), byFirstByte))(t)
				c := must(streams.Consume[string](net.Node(1)))(t)
				const prefix = 4 // the length of a string
				item := tooLarge[:streams.MaxItemBytes-prefix-1]
				if err := p.Send(t.Context(), "ab"+item); err != streams.ErrTooLarge { // programs may compare it directly
					t.Fatalf("got %v, want the unwrapped ErrTooLarge", err)
				}
				for _, key := range []string{"a", "b", "c"} {
					check(t, p.Send(t.Context(), key+item))
				}
				for _, key := range []string{"a", "b", "c"} {
					wantText(t, must(c.Recv(t.Context()))(t), key+item)
				}
			})
		})
	}
}

var byFirstByte = streams.WithKey(func(s string) string { return s[:1] })

// An oversized item does not wait for a consumer, and other items do.
func TestOversizedItemWithoutConsumer(t *testing.T) {
	simulate(t, 2, func(t *testing.T, net *testnet.Sim) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		typed := must(streams.Produce[string](net.Node(0)))(t)
		wantError(t, typed.Send(ctx, tooLarge), streams.ErrTooLarge, "4194304")
		untyped := must(streams.ProduceJSON(net.Node(0), "untyped"))(t)
		wantError(t, untyped.Send(ctx, []byte(`"`+tooLarge+`"`)), streams.ErrTooLarge, "4194304 bytes: it has 41943")
		wantError(t, untyped.SendText(ctx, tooLarge), streams.ErrTooLarge, "4194304 bytes: it has 41943")
		wantError(t, untyped.SendText(ctx, largest), context.DeadlineExceeded, "")
		ctx = t.Context()

		// The limit applies to the consumer's type, in which this item is smaller than in Base64.
		c := must(streams.Consume[[]byte](net.Node(1), streams.Named("bytes")))(t)
		check(t, must(streams.ProduceJSON(net.Node(0), "bytes"))(t).Send(ctx, must(json.Marshal([]byte(largest)))(t)))
		wantText(t, string(must(c.Recv(ctx))(t)), largest)
	})
}
