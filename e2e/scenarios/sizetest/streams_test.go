package sizetest

import (
	"context"
	"reflect"
	"strings"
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

func TestConsumerOfPreviousRelease(t *testing.T) {
	simulate(t, 2, func(t *testing.T, net *testnet.Sim) {
		p := must(streams.Produce[string](net.Node(0), streams.History(10)))(t)
		current := must(streams.Consume[string](net.Node(1)))(t)
		for _, item := range []string{"a", largest, "b"} {
			check(t, p.Send(t.Context(), item))
			wantText(t, must(current.Recv(t.Context()))(t), item)
		}

		var lost uint64
		c := must(streams.Consume[string](addPrevious(t, net), streams.OnGap(func(g streams.Gap) { lost += g.Lost })))(t)
		wantText(t, must(c.Recv(t.Context()))(t)+must(c.Recv(t.Context()))(t), "ab")
		if lost != 1 {
			t.Errorf("the gaps have %d items, want 1", lost)
		}
		wantError(t, p.Send(t.Context(), largest), streams.ErrTooLarge, "upgrade the consumer")
		check(t, c.Close())
		time.Sleep(time.Second)
		check(t, p.Send(t.Context(), largest))
	})
}

func TestLatestConsumerOfPreviousRelease(t *testing.T) {
	simulate(t, 2, func(t *testing.T, net *testnet.Sim) {
		p := must(streams.Produce[string](net.Node(0), streams.OnLag(streams.KeepLatest), byFirstByte))(t)
		must(streams.Consume[string](net.Node(1)))(t)
		check(t, p.Send(t.Context(), largest))

		c := must(streams.Consume[string](addPrevious(t, net)))(t)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if _, err := c.Recv(ctx); err == nil || !strings.Contains(c.Status().String(), "upgrade the consumer") {
			t.Fatalf("Recv returned %v, and the status is %v", err, c.Status())
		}
		check(t, p.Send(t.Context(), "x"))
		wantText(t, must(c.Recv(t.Context()))(t), "x")
		wantError(t, p.Send(t.Context(), largest), streams.ErrTooLarge, "upgrade the consumer")
	})
}
