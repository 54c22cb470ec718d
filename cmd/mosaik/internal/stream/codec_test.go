package stream

import (
	"bytes"
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/streams"
)

type price struct {
	Symbol string
	Cents  int64
	Venue  *string
}

// startPeer opens a node that acts as a Go program with its own item types. It returns a Config that connects to the
// node.
func startPeer(t *testing.T) (context.Context, *mosaik.Network, Config) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	network := vtime.Net(t, 0)
	var peer *node.Config
	net := network.Add(func(c *node.Config) error {
		peer = c
		return nil
	})
	sameTransport := func(c *node.Config) error {
		c.NewHost = peer.NewHost
		return nil
	}
	return ctx, net, Config{
		Network: network.Name(), Stream: "prices", Log: io.Discard, Lag: streams.Block,
		Options: []mosaik.Option{sameTransport, mosaik.WithoutRegistry(), mosaik.WithBootstrap(net.Addr())},
	}
}

// TestSubscribeToStructs checks that a stream of Go structs can be printed given only its name.
func TestSubscribeToStructs(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		ctx, net, c := startPeer(t)
		p, err := streams.Produce[price](net, streams.Named("prices"))
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		var out bytes.Buffer
		c.Out, c.Count = &out, 2
		done := make(chan error, 1)
		go func() { done <- Subscribe(ctx, c) }()
		for _, v := range []price{{"ETH", 5, nil}, {"SOL", -6, new("x")}} {
			if err := p.Send(ctx, v); err != nil {
				t.Fatal(err)
			}
		}
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		const want = `{"Symbol":"ETH","Cents":5,"Venue":null}` + "\n" + `{"Symbol":"SOL","Cents":-6,"Venue":"x"}` + "\n"
		if out.String() != want {
			t.Errorf("printed %s, want %s", out.String(), want)
		}
	})
}

// TestPublishStructs checks that lines are converted to the consumer's item type, and that each invalid line is
// reported with its error.
func TestPublishStructs(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		ctx, net, c := startPeer(t)
		in, err := streams.Consume[price](net, streams.Named("prices"))
		if err != nil {
			t.Fatal(err)
		}
		defer in.Close()
		log := new(syncBuffer)
		c.Log, c.In = log, strings.NewReader(`{"Symbol":"ETH","Cents":5}
{"Symbol":"ETH","Price":5}
{"Symbol":"ETH","Cents":"5"}
{"Cents":6}
`)
		done := make(chan error, 1)
		go func() { done <- Publish(ctx, c) }()
		for _, want := range []price{{"ETH", 5, nil}, {"", 6, nil}} {
			if v, err := in.Recv(ctx); err != nil || v != want {
				t.Errorf("received %+v, %v, want %+v\n%s", v, err, want, log)
			}
		}
		if err := <-done; err == nil || !strings.Contains(err.Error(), "skipped 2 of 4 lines: not of the stream's type") {
			t.Errorf("publish: %v", err)
		}
		for _, want := range []string{
			"items are {Symbol string, Cents i64, Venue ?string}",
			`skipped line 2: codec: value has no encoding: unknown field "Price" in the value; valid fields are Symbol, Cents, Venue`,
			`skipped line 3: codec: value has no encoding: field Cents must be int64, not "5"`,
		} {
			if !strings.Contains(log.String(), want) {
				t.Errorf("the publisher's log does not contain %q:\n%s", want, log)
			}
		}
	})
}

// TestSubscribeWithoutFormat checks that a subscriber without a format prints the published lines unchanged.
func TestSubscribeWithoutFormat(t *testing.T) {
	t.Parallel()
	for _, format := range []Format{Any, Text, JSON} {
		t.Run("format "+string(format), func(t *testing.T) {
			t.Parallel()
			vtime.Run(t, func(t *testing.T) {
				ctx, _, c := startPeer(t)
				var out bytes.Buffer
				sub, pub := c, c
				sub.Out, sub.Count = &out, 2
				pub.In, pub.Format = strings.NewReader("1\n{\"a\": 2}\n"), format
				done := make(chan error, 1)
				go func() { done <- Subscribe(ctx, sub) }()
				if err := Publish(ctx, pub); err != nil {
					t.Fatal(err)
				}
				if err := <-done; err != nil || out.String() != "1\n{\"a\": 2}\n" {
					t.Errorf("printed %q, %v", out.String(), err)
				}
			})
		})
	}
}
