package p2p

import (
	"context"
	"encoding/binary"
	"io"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/connmgr"
	libcontrol "github.com/libp2p/go-libp2p/core/control"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	ma "github.com/multiformats/go-multiaddr"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/handshake"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// victim is a host under attack, together with an honest peer that stays connected to it.
type victim struct {
	*host
	t        *testing.T
	network  id.ID
	listen   string
	honest   *host
	rejected chan transport.Event
	metrics  *prometheus.Registry
}

func newVictim(t *testing.T, listen, secret string) *victim {
	t.Helper()
	v := &victim{t: t, network: id.Random(), listen: listen, rejected: make(chan transport.Event, 1024), metrics: prometheus.NewRegistry()}
	v.host = openHost(t, v.network, listen, withSecret(secret), func(c *transport.Config) { c.Metrics = v.metrics })
	v.honest = openHost(t, v.network, listen, withSecret(secret))
	t.Cleanup(v.Watch(func(e transport.Event) {
		if e.Kind == transport.Rejected {
			select {
			case v.rejected <- e:
			default:
			}
		}
	}))
	v.checkHonest("before the attack")
	return v
}

// checkHonest checks that the victim serves honest peers, on an existing connection and on a new connection.
func (v *victim) checkHonest(when string) {
	v.t.Helper()
	newcomer := openHost(v.t, v.network, v.listen, withSecret(v.cfg.Secret))
	defer newcomer.Close()
	for peerID, h := range map[string]*host{"the honest peer": v.honest, "a newcomer": newcomer} {
		connect(v.t, h, v)
		if err := echo(v.t.Context(), h, v.ID(), "hello"); err != nil {
			v.t.Errorf("%s %s: %v", peerID, when, err)
		}
	}
}

// attacker sends arbitrary bytes to hosts over bare libp2p connections.
type attacker struct {
	t     *testing.T
	id    id.PeerID
	stack *stack
}

func newAttacker(t *testing.T, listen string) *attacker {
	t.Helper()
	key := keyOf(id.Random().String())
	s, err := newStack(transport.Config{Key: key, Listen: []string{listen}}, openGate{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.close() })
	return &attacker{t, id.PeerIDOf(key), s}
}

// openGate is a connection gater that allows everything.
type openGate struct{}

var _ connmgr.ConnectionGater = openGate{}

func (openGate) InterceptPeerDial(peer.ID) bool               { return true }
func (openGate) InterceptAddrDial(peer.ID, ma.Multiaddr) bool { return true }
func (openGate) InterceptAccept(network.ConnMultiaddrs) bool  { return true }
func (openGate) InterceptUpgraded(network.Conn) (bool, libcontrol.DisconnectReason) {
	return true, 0
}
func (openGate) InterceptSecured(network.Direction, peer.ID, network.ConnMultiaddrs) bool {
	return true
}

func (a *attacker) dial(to *host) network.Conn { return a.dialAddr(to.Addr()) }

func (a *attacker) dialAddr(to id.PeerAddr) network.Conn {
	a.t.Helper()
	p := a.addAddrs(to)
	var c network.Conn
	eventually(a.t, "the attacker dials", func() bool { // A dial can time out on a loaded system.
		a.stack.swarm.Backoff().Clear(p)
		var err error
		c, err = a.stack.swarm.DialPeer(a.t.Context(), p)
		return err == nil
	})
	return c
}

// addAddrs adds a host's addresses to the attacker's peerstore.
func (a *attacker) addAddrs(to id.PeerAddr) peer.ID {
	a.t.Helper()
	p, err := toLibp2pID(to.ID)
	if err != nil {
		a.t.Fatal(err)
	}
	for _, text := range to.Addrs {
		a.stack.swarm.Peerstore().AddAddr(p, ma.StringCast(text), time.Hour)
	}
	return p
}

// open opens a stream and writes raw bytes on it.
func (a *attacker) open(c network.Conn, raw ...byte) network.Stream {
	a.t.Helper()
	ctx, cancel := context.WithTimeout(a.t.Context(), testTimeout)
	defer cancel()
	s, err := c.NewStream(ctx)
	if err != nil {
		a.t.Fatalf("the attacker cannot open a stream: %v", err)
	}
	s.SetDeadline(time.Now().Add(2 * testTimeout))
	if len(raw) > 0 {
		s.Write(raw)
	}
	return s
}

// header returns the stream header for a protocol.
func header(protocol string) []byte { return append([]byte{byte(len(protocol))}, protocol...) }

func framed(body []byte) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)
}

// validHello returns a hello that the network accepts.
func validHello(network id.ID) hello {
	return hello{
		network: network, versions: transport.SupportedVersions,
		incarnation: transport.Incarnation(time.Now().UnixMilli()), dialSeq: 1, nonce: handshake.NewNonce(),
	}
}

// join performs a valid hello on a network without a secret, and returns the control stream.
func (a *attacker) join(c network.Conn, net id.ID) network.Stream {
	a.t.Helper()
	m := validHello(net)
	s := a.open(c, append(header(controlProtocol), framed(m.encode())...)...)
	r := link.NewReader(s, maxControlFrame)
	proof := append([]byte{frameProof}, make([]byte, handshake.ProofSize)...)
	if _, err := r.Next(); err != nil {
		a.t.Fatalf("the attacker gets no hello: %v", err)
	}
	if _, err := s.Write(framed(proof)); err != nil {
		a.t.Fatal(err)
	}
	if _, err := r.Next(); err != nil {
		a.t.Fatalf("the attacker gets no proof: %v", err)
	}
	return s
}

// joinWithHeartbeat performs the hello and sends pings until the end of the test.
func (a *attacker) joinWithHeartbeat(c network.Conn, net id.ID) {
	a.t.Helper()
	ctl := a.join(c, net)
	ctl.SetDeadline(time.Time{})
	stop, done := make(chan struct{}), make(chan struct{})
	a.t.Cleanup(func() {
		close(stop)
		<-done
	})
	go func() {
		defer close(done)
		ping := framed(append([]byte{framePing}, make([]byte, pingSize-1)...))
		tick := time.NewTicker(time.Second)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				ctl.SetWriteDeadline(time.Now().Add(time.Second))
				ctl.Write(ping)
			case <-stop:
				return
			}
		}
	}()
}

// readCloseCode reads from s until it closes, and returns the code from the close frame, the stream or the connection.
// It returns 0 after a timeout.
func readCloseCode(s network.Stream) link.Code {
	s.SetReadDeadline(time.Now().Add(testTimeout))
	for r := link.NewReader(s, maxControlFrame); ; {
		b, err := r.Next()
		switch {
		case err == nil && len(b) == 5 && b[0] == frameClose:
			return link.Code(binary.BigEndian.Uint32(b[1:]))
		case err == nil:
		case err == io.EOF:
			return link.CodeSuccess
		case isTimeout(err):
			return 0
		default:
			return link.CodeOf(closeError(err))
		}
	}
}

func (v *victim) wantRejected(a *attacker, code link.Code) {
	v.t.Helper()
	timer := time.NewTimer(testTimeout)
	defer timer.Stop()
	for {
		select {
		case e := <-v.rejected:
			if e.Peer != a.id {
				continue
			}
			if e.Code != code {
				v.t.Errorf("the rejection has code %v, want %v", e.Code, code)
			}
			return
		case <-timer.C:
			v.t.Errorf("no rejection was reported, want %v", code)
			return
		}
	}
}

// wantClosed waits until the victim has counted a connection that closed with the code. The attacker can see the code
// slightly earlier.
func (v *victim) wantClosed(code link.Code) {
	v.t.Helper()
	eventually(v.t, "a connection is closed with "+code.String(), func() bool {
		return v.counterValue("mosaik_network_connections_closed_total", code.String()) >= 1
	})
}

// counterValue returns the sum of a counter's series that have the given reason label.
func (v *victim) counterValue(name, reason string) float64 {
	v.t.Helper()
	families, err := v.metrics.Gather()
	if err != nil {
		v.t.Fatal(err)
	}
	var sum float64
	for _, f := range families {
		if f.GetName() != name {
			continue
		}
		for _, m := range f.GetMetric() {
			for _, l := range m.GetLabel() {
				if l.GetName() == "reason" && l.GetValue() == reason {
					sum += m.GetCounter().GetValue()
				}
			}
		}
	}
	return sum
}
