package streams_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/tickettest"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/tickets"
)

// barrier is a function for streams.Require that blocks the node's loop while the barrier is raised.
type barrier struct {
	mu   sync.Mutex
	held chan struct{} // nil while the barrier is lowered
	hit  chan struct{} // closed when the loop reaches the barrier
}

func (b *barrier) allow(discovery.PeerInfo) bool {
	b.mu.Lock()
	held := b.held
	if held != nil && b.hit != nil {
		close(b.hit)
		b.hit = nil
	}
	b.mu.Unlock()
	if held != nil {
		<-held
	}
	return true
}

// raise raises the barrier and waits until the loop is blocked.
func (b *barrier) raise() {
	hit := make(chan struct{})
	b.mu.Lock()
	b.held, b.hit = make(chan struct{}), hit
	b.mu.Unlock()
	<-hit
}

func (b *barrier) lower() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.held != nil {
		close(b.held)
		b.held = nil
	}
}

// flood writes a block of frames repeatedly. When it returns, the peer has read all of them, except for what the
// transport buffers.
func flood(t *testing.T, s transport.Stream, block []byte, times int) {
	t.Helper()
	for range times {
		s.SetWriteDeadline(time.Now().Add(time.Minute))
		if _, err := s.Write(block); err != nil {
			t.Fatal(err)
		}
	}
}

// awaitHeap waits until the heap is at most maxHeapGrowth above before. It must wait because the transport buffers a
// part of the flood until the node has read it.
func awaitHeap(net *testnet.Net, before uint64, when string) {
	net.WaitUntil("the heap is small "+when, func() error {
		if grown := int64(heap()) - int64(before); grown > maxHeapGrowth {
			return fmt.Errorf("it has grown by %d KiB", grown>>10)
		}
		return nil
	})
}

// A flood consists of several hundred thousand frames.
const (
	framesInBlock = 10_000
	blocks        = 60
	maxHeapGrowth = 8 << 20
)

// A flood of retry frames uses bounded memory while the node's loop is blocked, and does not starve other streams while
// the loop runs.
func TestFloodOfRetries(t *testing.T) {
	net := loopback(t, "tcp", 3)
	bad, victim := net.Node(1), net.Node(0)
	var b barrier
	defer b.lower()
	c := consume[int](t, victim, streams.Named("flooded"), streams.Require(b.allow), fastBackoff)
	links := make(chan transport.Stream, 1)
	done := make(chan struct{})
	defer close(done)
	node.Of(bad).Host.Handle(wire.Protocol, func(s transport.Stream) {
		defer s.Abort(link.CodeCancelled)
		select {
		case links <- s:
			<-done
		default:
		}
	})
	if err := node.Of(bad).Agent.AddStream(c.StreamID(), ""); err != nil {
		t.Fatal(err)
	}
	s := <-links
	known := bytes.Repeat(framed(wire.AppendRetry(nil, c.StreamID())), framesInBlock)
	flood(t, s, known, 1)

	b.raise()
	before := heap()
	flood(t, s, known, blocks)
	var others []byte // retries for streams that the node does not consume
	for i := range framesInBlock {
		var stream id.ID
		binary.BigEndian.PutUint64(stream[:], uint64(i))
		others = append(others, framed(wire.AppendRetry(nil, stream))...)
	}
	flood(t, s, others, blocks)
	awaitHeap(net, before, "after retries")
	b.lower()

	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() {
		for ctx.Err() == nil {
			s.SetWriteDeadline(time.Now().Add(time.Minute))
			if _, err := s.Write(known); err != nil {
				return
			}
		}
	})
	p := produce[int](t, net.Node(2), streams.Named("beside"))
	good := consume[int](t, victim, streams.Named("beside"))
	within(t, time.Minute, "subscribed during the flood", subscribed(p.When()))
	send(t, p, 1)
	expect(t, good, 1)
	cancel()
	s.Abort(link.CodeCancelled)
}

// A flood of cancel frames, for unknown channels or directly after subscribe frames, uses bounded memory even while the
// node's loop is blocked.
func TestFloodOfCancels(t *testing.T) {
	net := loopback(t, "tcp", 2)
	victim := net.Node(0)
	var b barrier
	defer b.lower()
	p := produce[int](t, victim, streams.Named("flooded"), streams.Require(b.allow))
	hello := wire.AppendPreface(nil, victim.NetworkID())
	s := openLink(t, net.Node(1), victim, framed(hello))
	var subscribing sync.WaitGroup
	subscribing.Go(func() { // the loop calls the barrier only when there is a consumer to check
		s.Write(framed((&wire.Subscribe{
			Channel: 1 << 30, Stream: p.StreamID(), Codec: "postcard/1", Window: wire.Window{Items: 9, Bytes: 9},
		}).Append(nil)))
	})
	b.raise()
	subscribing.Wait() // a stream has one writer
	before := heap()
	var cancels []byte
	for i := range framesInBlock {
		cancels = append(cancels, framed(wire.Cancel{Channel: uint32(i)}.Append(nil))...)
	}
	flood(t, s, cancels, blocks)
	awaitHeap(net, before, "after cancels")
	// A canceled request counts toward the limit until the loop has processed it, so further requests are eventually
	// rejected.
	channel := uint32(1)
	for range blocks / 6 {
		var both []byte
		for range framesInBlock / 10 {
			both = append(both, framed((&wire.Subscribe{
				Channel: channel, Stream: p.StreamID(), Codec: "postcard/1", Window: wire.Window{Items: 9, Bytes: 9},
			}).Append(nil), wire.Cancel{Channel: channel}.Append(nil))...)
			channel++
		}
		flood(t, s, both, 1)
	}
	awaitHeap(net, before, "after subscriptions and cancels")
	b.lower()
	s.Abort(link.CodeCancelled)
	c := consume[int](t, net.Node(1), streams.Named("flooded"))
	within(t, time.Minute, "subscribed after the flood", subscribed(p.When()))
	send(t, p, 1)
	expect(t, c, 1)
}

// blockingValidator is a ticket validator that never returns a verdict.
type blockingValidator struct{ tickettest.Issuer }

func (blockingValidator) Validate(ctx context.Context, _ []byte, _ tickets.Subject) (tickets.Expiration, error) {
	<-ctx.Done()
	return tickets.Expiration{}, ctx.Err()
}

// Reusing a channel number while the first request is pending is a protocol violation, and leaks no subscription.
func TestDuplicateChannelIsProtocolViolation(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		v := blockingValidator{tickettest.New("undecided")}
		v.Give(t, time.Hour, net.Node(1))
		net.DiscoverAll(t.Context())
		p := produce[int](t, net.Node(0), streams.RequireTicket(v))
		sub := (&wire.Subscribe{Channel: 1, Stream: p.StreamID(), Codec: "postcard/1", Window: wire.Window{Items: 9, Bytes: 9}}).Append(nil)
		s := openLink(t, net.Node(1), net.Node(0), framed(wire.AppendPreface(nil, net.Node(0).NetworkID()), sub, sub))
		if code := closeCode(t, s); code != link.CodeProtocolViolation {
			t.Errorf("closed with %v", code)
		}
		if s := p.Stats(); s.Peers != 0 || len(p.Consumers()) != 0 {
			t.Errorf("the producer has %v", p.Status())
		}
	})
}

// If a peer opens too many links, the oldest links are closed.
func TestExcessLinksAreClosed(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		produce[int](t, net.Node(0))
		hello := framed(wire.AppendPreface(nil, net.Node(0).NetworkID()))
		var all []transport.Stream
		for range 10 {
			all = append(all, openLink(t, net.Node(1), net.Node(0), hello))
			time.Sleep(time.Second)
		}
		for i, s := range all {
			s.SetReadDeadline(time.Now().Add(time.Second))
			_, err := s.Read(make([]byte, 1))
			open := !errors.Is(err, &link.CloseError{Code: link.CodeOverloaded})
			if want := i >= 6; open != want {
				t.Errorf("link %d: %v, want it open: %v", i, err, want)
			}
			s.Abort(link.CodeCancelled)
		}
	})
}
