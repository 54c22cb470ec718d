package engine

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unique"

	"github.com/mosaik-go/mosaik/functions/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/peerlink"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/testnet"
)

// discardStream is a stream that discards all writes.
type discardStream struct{ transport.Stream }

func (discardStream) Peer() id.PeerID                  { return id.PeerID{} }
func (discardStream) Write(b []byte) (int, error)      { return len(b), nil }
func (discardStream) SetReadDeadline(time.Time) error  { return nil }
func (discardStream) SetWriteDeadline(time.Time) error { return nil }
func (discardStream) Abort(link.Code) error            { return nil }

// A node may call any number of different functions on a peer in sequence, but only a limited number concurrently.
func TestUnusedBindingsAreEvicted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &client{Link: peerlink.New(discardStream{}, frames), svc: &Service{node: new(node.Node)}, calls: make(map[uint64]*pending), bindings: make(map[unique.Handle[signature]]*clientBinding)}
		defer c.Writer.Abort(link.CodeCancelled)
		startCall := func(i int) (uint64, error) {
			synctest.Wait() // until the link has sent the earlier calls
			types := fmt.Sprint(i, strings.Repeat("x", 60<<10))
			return c.sendCall(t.Context(), unique.Make(signature{request: types}), new(pending), nil)
		}
		for i := range 500 {
			number, err := startCall(i)
			if err != nil {
				t.Fatalf("call %d: %v", i, err)
			}
			c.forget(number)
		}
		capacity := wire.MaxBindings / (60 << 10)
		for i := range capacity {
			if _, err := startCall(i); err != nil && i < capacity-2 {
				t.Fatalf("concurrent call %d: %v", i, err)
			}
		}
		if _, err := startCall(capacity); !errors.Is(err, errTooManyTypes) {
			t.Errorf("too many concurrent calls: %v", err)
		}
	})
}

// An idle link is not closed when a call is about to use it.
func TestCallOnIdleLink(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 0)
		net.Add()
		net.Add()
		net.DiscoverAll(t.Context())
		services := make([]*Service, 2)
		for i, n := range net.Nodes() {
			s, err := node.Attach(node.Of(n), "functions", Start)
			if err != nil {
				t.Fatal(err)
			}
			services[i] = s
		}
		if _, err := services[0].link(t.Context(), net.Node(1).ID()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(linkIdleTimeout + 29*time.Second)
		c, err := services[0].link(t.Context(), net.Node(1).ID())
		if err != nil {
			t.Fatal(err)
		}
		p := services[0].getPending()
		services[0].mu.Lock()
		services[0].links.Tick(time.Now().Add(3 * time.Second))
		_, err = c.sendCall(t.Context(), unique.Make(signature{}), p, nil)
		services[0].mu.Unlock()
		if err != nil {
			t.Fatal(err)
		}
		if r, err := p.await(t.Context()); err != nil || r.lost {
			t.Errorf("the call is lost: %v", err)
		}
	})
}
