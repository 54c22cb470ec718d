package p2p

import (
	"io"
	"net"
	"testing"

	"github.com/libp2p/go-libp2p/core/network"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// All local addresses of a peer are dialed at once and only one connection is kept, so the others close while they are
// being accepted. The resource manager must release them. Otherwise the peers could never reconnect after reaching
// maxConnsPerPeer.
func TestDroppedDialsAreNotCounted(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	t.Parallel()
	net := id.Random()
	near, far := openHost(t, net, overTCP), openHost(t, net, overTCP)
	nearID, err := toLibp2pID(near.ID())
	if err != nil {
		t.Fatal(err)
	}
	farID, err := toLibp2pID(far.ID())
	if err != nil {
		t.Fatal(err)
	}
	addr := far.stack.swarm.ListenAddresses()[0]
	for range 300 {
		if c, err := near.stack.swarm.TransportForDialing(addr).Dial(t.Context(), addr, farID); err == nil {
			c.Close()
		}
	}
	counted := 0
	eventually(t, "the limits count no connection", func() bool {
		err := far.stack.swarm.ResourceManager().ViewPeer(nearID, func(s network.PeerScope) error {
			counted = s.Stat().NumConnsInbound
			return nil
		})
		return err == nil && counted == 0
	})
}

// noMemory is a peer scope that denies all memory reservations.
type noMemory struct{ network.NullScope }

func (m *noMemory) BeginSpan() (network.ResourceScopeSpan, error) { return m, nil }
func (*noMemory) ReserveMemory(int, uint8) error                  { return network.ErrResourceLimitExceeded }

// Streams still open in both directions when no memory is left for windows. The test opens more than the 256 pending
// streams that yamux allows.
func TestStreamsOpenWithoutMemory(t *testing.T) {
	t.Parallel()
	a, b := net.Pipe()
	dialer, err := newMuxer().NewConn(a, false, new(noMemory))
	if err != nil {
		t.Fatal(err)
	}
	defer dialer.Close()
	acceptor, err := newMuxer().NewConn(b, true, new(noMemory))
	if err != nil {
		t.Fatal(err)
	}
	defer acceptor.Close()
	for opener, ends := range map[string][2]network.MuxedConn{"dialer": {dialer, acceptor}, "acceptor": {acceptor, dialer}} {
		for i := range 300 {
			out, err := ends[0].OpenStream(t.Context())
			if err != nil {
				t.Fatalf("stream %d of the %s: %v", i, opener, err)
			}
			in, err := ends[1].AcceptStream()
			if err != nil {
				t.Fatalf("stream %d of the %s is not accepted: %v", i, opener, err)
			}
			go func() {
				io.WriteString(out, "x")
				out.CloseWrite()
			}()
			if b, err := io.ReadAll(in); err != nil || string(b) != "x" {
				t.Fatalf("stream %d of the %s: got %q, %v", i, opener, b, err)
			}
		}
	}
}
