package p2p

import (
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	ma "github.com/multiformats/go-multiaddr"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

func TestDialResumesHandshakeOfIdentify(t *testing.T) {
	t.Parallel()
	network := id.Random()
	a, b := openHost(t, network, overTCP), openHost(t, network, overTCP)
	site, want := b.Addr().Addrs[:1], b.stack.swarm.LocalPeer()
	to := ma.StringCast(site[0])
	tcp := a.stack.swarm.TransportForDialing(to).(*tcpTransport)
	eventually(t, "a handshake is resumed", func() bool { // On a busy host, the pause may expire first.
		a.Identify(t.Context(), site)
		if tcp.resumeDial(t.Context(), to, randomPeer()) != nil {
			t.Error("a dial to another peer resumed the handshake")
		}
		c := tcp.resumeDial(t.Context(), to, want)
		if c == nil {
			return false
		}
		defer c.Close()
		return c.RemotePeer() == want
	})
}

func TestHostsIdentifyAndConnectSimultaneously(t *testing.T) {
	t.Parallel()
	network := id.Random()
	hosts := []*host{openHost(t, network, overTCP), openHost(t, network, overTCP)}
	var wg sync.WaitGroup
	for i := range 4 {
		from, to := hosts[i%2], hosts[1-i%2]
		wg.Go(func() {
			from.Identify(t.Context(), to.Addr().Addrs)
			if err := from.Connect(t.Context(), to.Addr()); err != nil && !isTransient(err) {
				t.Error(err)
			}
		})
	}
	wg.Wait()
}

func TestTLSStartsBeforeItsSelectionIsConfirmed(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	defer l.Close()
	wg.Go(func() {
		c, err := l.Accept()
		if err != nil {
			return
		}
		defer c.Close()
		c.SetDeadline(time.Now().Add(time.Minute))
		io.CopyN(io.Discard, c, int64(len(tlsSelection))+1)
		io.WriteString(c, strings.ToUpper(tlsSelection))
		io.Copy(io.Discard, c)
	})
	_, port, _ := net.SplitHostPort(l.Addr().String())
	_, err = openHost(t, id.Random(), overTCP).Identify(t.Context(), transport.Site{"/ip4/127.0.0.1/tcp/" + port})
	if err == nil || !strings.Contains(err.Error(), errNotANode.Error()) {
		t.Errorf("got %v, want %v", err, errNotANode)
	}
}
