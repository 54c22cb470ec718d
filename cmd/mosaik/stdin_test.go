package main

import (
	"context"
	"errors"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

// idleTerminal is an io.Reader that blocks until closed is closed. It closes reading on the first Read.
type idleTerminal struct {
	once            sync.Once
	reading, closed chan struct{}
}

func (it *idleTerminal) Read([]byte) (int, error) {
	it.once.Do(func() { close(it.reading) })
	<-it.closed
	return 0, io.EOF
}

// TestInterruptWhileReadingInput checks that Ctrl-C stops a command that is waiting for input.
func TestInterruptWhileReadingInput(t *testing.T) {
	t.Parallel()
	net := testnet.Loopback(t, 1)
	quick := collections.WithGroup(groups.WithConsensus(groups.Consensus{BootstrapDelay: 100 * time.Millisecond}))
	m, err := collections.NewMap[string, string](net.Node(0), "prices", quick)
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	c, err := streams.Consume[string](net.Node(0), streams.Named("prices"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, args := range [][]string{{"stream", "pub"}, {"map", "import"}} {
		in := &idleTerminal{reading: make(chan struct{}), closed: make(chan struct{})}
		ctx, interrupt := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() {
			root := rootCommand()
			root.SetArgs(append(args, net.Name(), "prices", "--peer", net.Node(0).Addr().String()))
			root.SetIn(in)
			root.SetOut(io.Discard)
			root.SetErr(io.Discard)
			done <- root.ExecuteContext(ctx)
		}()
		select {
		case <-in.reading:
		case err := <-done:
			t.Fatalf("%s: %v", args, err)
		}
		interrupt()
		select {
		case err := <-done:
			if err != nil && !errors.Is(err, context.Canceled) {
				t.Errorf("%s: %v", args, err)
			}
		case <-time.After(20 * time.Second):
			t.Errorf("%s did not exit after the interrupt", args)
		}
		close(in.closed)
	}
}
