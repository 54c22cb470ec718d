// Package dhttest provides a mainline DHT for tests. Its honest and hostile nodes listen on loopback and send packets
// only to loopback addresses.
package dhttest

import (
	"crypto/sha1"
	"errors"
	"fmt"
	"math/bits"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/mosaik-go/mosaik/internal/net/rendezvous/dht/krpc"
)

// Limits of a node, modeled on real implementations.
const (
	maxNodes   = 8  // nodes per response
	bucketSize = 4  // routing table entries per distance; small, so that lookups take several steps
	maxPeers   = 60 // peers per response
)

// DHT is a set of connected DHT nodes. All methods are safe for concurrent use.
type DHT struct {
	// Memory, if not nil, replaces real sockets. Set it before the first call of Add.
	Memory *Memory

	queries atomic.Int64

	mu    sync.RWMutex // guards nodes and their routing tables
	nodes []*Node
}

// Node is a node of a [DHT].
type Node struct {
	krpc.Node
	d       *DHT
	sock    krpc.Socket
	terse   bool // return nodes only if there are no peers, as BEP 5 allows
	handler func(*Node, krpc.Message, netip.AddrPort) [][]byte
	table   []krpc.Node
	done    chan struct{}

	mu    sync.Mutex // guards peers and items
	peers map[krpc.ID][]netip.AddrPort
	items map[krpc.ID]*krpc.Item
}

// New starts a DHT of n honest nodes with distinct IP addresses.
func New(n int) (*DHT, error) {
	d := new(DHT)
	for i := range n {
		if _, err := d.Add(sha1.Sum(fmt.Appendf(nil, "node %d", i)), nil); err != nil {
			d.Close()
			return nil, err
		}
	}
	return d, nil
}

// Add starts a node and adds it to the routing tables. If handler is nil, the node is honest. Otherwise it responds to
// each query with the packets that handler returns. The handler may call [Node.Honest].
func (d *DHT) Add(id krpc.ID, handler func(*Node, krpc.Message, netip.AddrPort) [][]byte) (*Node, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	ip := netip.AddrFrom4([4]byte{127, 0, 1, byte(len(d.nodes) + 1)})
	sock, addr, err := d.listen(ip)
	if err != nil {
		return nil, fmt.Errorf("dhttest: %w", err)
	}
	n := &Node{
		ID: id, Addr: addr,
		d:       d,
		sock:    sock,
		terse:   len(d.nodes)%2 == 0,
		handler: handler,
		done:    make(chan struct{}),
		peers:   make(map[krpc.ID][]netip.AddrPort),
		items:   make(map[krpc.ID]*krpc.Item),
	}
	if handler == nil {
		n.handler = (*Node).Honest
	}
	d.nodes = append(d.nodes, n)
	for _, x := range d.nodes {
		x.fillTable(d.nodes)
	}
	go n.run()
	return n, nil
}

func (d *DHT) listen(ip netip.Addr) (krpc.Socket, netip.AddrPort, error) {
	if d.Memory != nil {
		sock, addr := d.Memory.Listen(ip)
		return sock, addr, nil
	}
	sock, err := net.ListenUDP("udp4", net.UDPAddrFromAddrPort(netip.AddrPortFrom(ip, 0)))
	if err != nil {
		return nil, netip.AddrPort{}, err
	}
	return sock, sock.LocalAddr().(*net.UDPAddr).AddrPort(), nil
}

// fillTable rebuilds the node's routing table with up to bucketSize nodes per distance.
func (n *Node) fillTable(all []*Node) {
	var buckets [len(krpc.ID{})*8 + 1]int
	n.table = nil
	for _, x := range all {
		b := commonPrefixLen(n.ID, x.ID)
		if x == n || buckets[b] == bucketSize {
			continue
		}
		buckets[b]++
		n.table = append(n.table, x.Node)
	}
}

// commonPrefixLen returns the number of leading bits that two ids share.
func commonPrefixLen(a, b krpc.ID) int {
	for i := range a {
		if x := a[i] ^ b[i]; x != 0 {
			return i*8 + bits.LeadingZeros8(x)
		}
	}
	return len(a) * 8
}

// Routers returns the addresses of the first two nodes, for use as bootstrap nodes.
func (d *DHT) Routers() (addrs []string) {
	d.mu.RLock()
	defer d.mu.RUnlock()
	for _, n := range d.nodes[:min(2, len(d.nodes))] {
		addrs = append(addrs, n.Addr.String())
	}
	return addrs
}

// Queries returns how many queries the nodes have received.
func (d *DHT) Queries() int { return int(d.queries.Load()) }

// Announce stores a peer for a target on all nodes, as if the peer had announced itself.
func (d *DHT) Announce(target krpc.ID, peer netip.AddrPort) {
	d.mu.RLock()
	defer d.mu.RUnlock()
	for _, n := range d.nodes {
		n.storePeer(target, peer)
	}
}

// Close stops all nodes and waits for them.
func (d *DHT) Close() {
	d.mu.RLock()
	nodes := slices.Clone(d.nodes)
	d.mu.RUnlock()
	for _, n := range nodes {
		n.Close()
	}
}

// Close stops the node. It remains in the other nodes' routing tables.
func (n *Node) Close() {
	n.sock.Close()
	<-n.done
}

func (n *Node) run() {
	defer close(n.done)
	buf := make([]byte, krpc.MaxPacket)
	for {
		size, from, err := n.sock.ReadFromUDPAddrPort(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		} else if err != nil {
			continue // an oversized query, or an ICMP error for an earlier response
		}
		from = netip.AddrPortFrom(from.Addr().Unmap(), from.Port())
		q, err := krpc.Decode(slices.Clone(buf[:size]))
		if err != nil || q.Kind != krpc.Query || !from.Addr().IsLoopback() {
			continue
		}
		n.d.queries.Add(1)
		for _, packet := range n.handler(n, q, from) {
			n.sock.WriteToUDPAddrPort(packet, from) // errors on loopback are ignored
		}
	}
}
