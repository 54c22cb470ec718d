package p2p

import (
	"context"
	"net"
	"testing"

	tpt "github.com/libp2p/go-libp2p/core/transport"
	ma "github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/mosaik-go/mosaik/id"
)

// The swarm looks up a progress update by the address that it has dialed, and logs an error if it finds none.
func TestDialUpdateKeepsZone(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "[::1]:0")
	if err != nil {
		t.Skip("no IPv6 on loopback: ", err)
	}
	defer silent.Close()
	plain, err := manet.FromNetAddr(silent.Addr())
	if err != nil {
		t.Fatal(err)
	}
	to := maskLinkLocal(ma.StringCast("/ip6zone/lo" + plain.String()))
	dialer := openHost(t, id.Random(), overTCP).stack.swarm.TransportForDialing(to).(*tcpTransport)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	updates, failed := make(chan tpt.DialUpdate, 1), make(chan error, 1)
	go func() {
		_, err := dialer.DialWithUpdates(ctx, to, randomPeer(), updates)
		failed <- err
	}()
	select {
	case u := <-updates:
		if !u.Addr.Equal(to) {
			t.Errorf("the update is for %v, want %v", u.Addr, to)
		}
		cancel()
		<-failed
	case err := <-failed:
		cancel()
		t.Fatal(err)
	}
}
