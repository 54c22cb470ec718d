package dht

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/net/rendezvous/dht/krpc"
)

// queryTimeout is how long a DHT node has to respond. Most responses take a tenth of this time.
const queryTimeout = 2 * time.Second

// errQueryTimeout reports that a DHT node did not respond.
var errQueryTimeout = errors.New("no response")

// client sends queries to DHT nodes of one address family. It serves no queries, and marks its own queries as read-only
// (BEP 43) so that other nodes do not add it to their routing tables.
type client struct {
	sock   krpc.Socket
	id     krpc.ID
	family family
	scope  scope
	done   chan struct{} // closed when run has returned

	// nearTarget is set if lookups start at nodes near the target. A response without nodes then needs no follow-up
	// query. The field is written only between lookups.
	nearTarget bool

	mu    sync.Mutex
	calls map[string]call // queries in flight, by transaction id; guarded by mu
}

// call is a query in flight.
type call struct {
	to       netip.AddrPort
	response chan krpc.Message // capacity one
}

// listen opens a UDP socket for the given address family and scope.
func listen(f family, s scope) (krpc.Socket, error) {
	var at *net.UDPAddr // nil selects any address
	if s == loopback {
		at = &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)} // packets from this address cannot leave the host
		if f.ipv6 {
			at.IP = net.IPv6loopback
		}
	}
	return net.ListenUDP(f.udp, at)
}

// open returns a new client. The routers must have been resolved. The caller must close the client.
func (b *bootstrapper) open() (*client, error) {
	var sock krpc.Socket
	var err error
	if b.listen != nil {
		sock, err = b.listen()
	} else {
		sock, err = listen(b.family, b.scope)
	}
	if err != nil {
		return nil, err
	}
	c := &client{sock: sock, family: b.family, scope: b.scope, done: make(chan struct{}), calls: make(map[string]call)}
	rand.Read(c.id[:])
	go c.run()
	return c, nil
}

// allowed reports whether a is in the family and scope of this DHT. The client sends no packets to other addresses.
func (c *client) allowed(a netip.AddrPort) bool { return c.family.has(a.Addr()) && c.scope.has(a) }

func (c *client) close() {
	c.sock.Close()
	<-c.done
}

// run delivers responses to the waiting queries. It drops all other packets without copying them.
func (c *client) run() {
	defer close(c.done)
	buf := make([]byte, krpc.MaxPacket+1)
	for {
		n, from, err := c.sock.ReadFromUDPAddrPort(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		} else if err != nil {
			continue // an ICMP error for an earlier packet, or an oversized packet
		}
		m, err := krpc.Decode(buf[:n])
		if err != nil || m.Kind == krpc.Query {
			continue
		}
		c.mu.Lock()
		k, ok := c.calls[m.Transaction]
		ok = ok && k.to == netip.AddrPortFrom(from.Addr().Unmap(), from.Port())
		if ok {
			delete(c.calls, m.Transaction)
		}
		c.mu.Unlock()
		if ok {
			m, _ = krpc.Decode(slices.Clone(buf[:n]))
			k.response <- m
		}
	}
}

// query sends q to a node and waits for the response. A KRPC error response is returned as an error.
func (c *client) query(ctx context.Context, to netip.AddrPort, q krpc.Message) (krpc.Message, error) {
	if !c.allowed(to) {
		return krpc.Message{}, fmt.Errorf("address %s is outside the scope of this DHT", to)
	}
	var transaction [8]byte // random, so that off-path attackers cannot forge a response
	rand.Read(transaction[:])
	q.Transaction, q.Kind, q.ReadOnly, q.ID = string(transaction[:]), krpc.Query, true, c.id
	k := call{to, make(chan krpc.Message, 1)}
	c.mu.Lock()
	c.calls[q.Transaction] = k
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		delete(c.calls, q.Transaction)
		c.mu.Unlock()
	}()
	ctx, cancel := context.WithTimeoutCause(ctx, queryTimeout, errQueryTimeout)
	defer cancel()
	if _, err := c.sock.WriteToUDPAddrPort(q.Append(nil), to); err != nil {
		return krpc.Message{}, err
	}
	select {
	case m := <-k.response:
		if m.Kind == krpc.Error {
			return m, fmt.Errorf("%s rejected %s: %q (%d)", to, q.Method, m.Reason, m.Code)
		}
		return m, nil
	case <-ctx.Done():
		return krpc.Message{}, context.Cause(ctx)
	}
}
