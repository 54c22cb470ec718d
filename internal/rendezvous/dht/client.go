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

	"github.com/mosaik-go/mosaik/internal/rendezvous/dht/krpc"
)

// answerWithin is how long a node of the DHT has to answer. Most of those that do need a tenth of it.
const answerWithin = 2 * time.Second

// errSilent reports that a node of the DHT did not answer.
var errSilent = errors.New("no answer")

// client asks nodes of one family. It answers no queries, and marks its own as read-only, so that nodes do not
// pass its address on.
type client struct {
	sock   krpc.Socket
	id     krpc.ID
	family family
	scope  scope
	ended  chan struct{} // closed when run has ended

	// brief says that lookups start at nodes near the target, so a response without nodes needs no second query. It is set
	// only between lookups.
	brief bool

	mu    sync.Mutex
	calls map[string]call // that wait for an answer, by transaction
}

type call struct {
	to     netip.AddrPort
	answer chan krpc.Message // capacity one
}

// listen opens a UDP socket for nodes of these kinds.
func listen(f family, s scope) (krpc.Socket, error) {
	var at *net.UDPAddr // any
	if s == loopback {
		at = &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)} // from there the system sends nowhere else
		if f.six {
			at.IP = net.IPv6loopback
		}
	}
	return net.ListenUDP(f.udp, at)
}

// open returns a client for the DHT of the routers, which must have been resolved. The caller closes it.
func (b *begins) open() (*client, error) {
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
	c := &client{sock: sock, family: b.family, scope: b.scope, ended: make(chan struct{}), calls: make(map[string]call)}
	rand.Read(c.id[:])
	go c.run()
	return c, nil
}

// may reports whether a node can have the address. No packet goes to others.
func (c *client) may(a netip.AddrPort) bool { return c.family.has(a.Addr()) && c.scope.has(a) }

func (c *client) close() {
	c.sock.Close()
	<-c.ended
}

// run hands answers to those who wait for them. Everything else is dropped before it is copied.
func (c *client) run() {
	defer close(c.ended)
	buf := make([]byte, krpc.MaxPacket+1)
	for {
		n, from, err := c.sock.ReadFromUDPAddrPort(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		} else if err != nil {
			continue // about a packet that was sent, or one that is longer than any answer
		}
		m, err := krpc.Decode(buf[:n])
		if err != nil || m.Kind == krpc.Query {
			continue
		}
		c.mu.Lock()
		k, ok := c.calls[m.Transaction]
		if ok = ok && k.to == netip.AddrPortFrom(from.Addr().Unmap(), from.Port()); ok {
			delete(c.calls, m.Transaction)
		}
		c.mu.Unlock()
		if ok {
			m, _ = krpc.Decode(slices.Clone(buf[:n]))
			k.answer <- m
		}
	}
}

// ask sends a query to a node and returns its answer. A refusal is an error.
func (c *client) ask(ctx context.Context, to netip.AddrPort, q krpc.Message) (krpc.Message, error) {
	if !c.may(to) {
		return krpc.Message{}, fmt.Errorf("%s is no address of a node in this DHT", to)
	}
	var transaction [8]byte // cannot be guessed without seeing the query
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
	ctx, cancel := context.WithTimeoutCause(ctx, answerWithin, errSilent)
	defer cancel()
	if _, err := c.sock.WriteToUDPAddrPort(q.Append(nil), to); err != nil {
		return krpc.Message{}, err
	}
	select {
	case m := <-k.answer:
		if m.Kind == krpc.Refuse {
			return m, fmt.Errorf("%s refused %s: %q (%d)", to, q.Method, m.Reason, m.Code)
		}
		return m, nil
	case <-ctx.Done():
		return krpc.Message{}, context.Cause(ctx)
	}
}
