// Package dhttest is a mainline DHT for tests: honest and hostile nodes on loopback addresses, whose sockets send
// nowhere else.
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

	"github.com/mosaik-go/mosaik/internal/rendezvous/dht/krpc"
)

// Limits of a node, as those of real ones.
const (
	width    = 8  // nodes in an answer
	inBucket = 4  // nodes that a node knows of each distance, so that searches take several steps
	inAnswer = 60 // peers in an answer
)

// DHT is a set of nodes that know each other. All methods are safe for concurrent use.
type DHT struct {
	// Memory, if not nil, is the network of the nodes instead of real sockets. Set it before the first call of Add.
	Memory *Memory

	queries atomic.Int64

	mu    sync.RWMutex // guards the following, and the tables of the nodes
	nodes []*Node
}

// Node is a node of a [DHT].
type Node struct {
	krpc.Node
	d      *DHT
	sock   krpc.Socket
	terse  bool // it names other nodes only if it has no peers, as BEP 5 allows
	answer func(*Node, krpc.Message, netip.AddrPort) [][]byte
	table  []krpc.Node
	done   chan struct{}

	mu    sync.Mutex // guards what the node keeps
	peers map[krpc.ID][]netip.AddrPort
	items map[krpc.ID]*krpc.Item
}

// New starts a DHT of n honest nodes, each with an IP address of its own.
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

// Add starts a node that the others know. With answer it is hostile: it replies to each query with the packets that the
// function returns, which may call [Node.Honest].
func (d *DHT) Add(id krpc.ID, answer func(*Node, krpc.Message, netip.AddrPort) [][]byte) (*Node, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	ip := netip.AddrFrom4([4]byte{127, 0, 1, byte(len(d.nodes) + 1)})
	sock, addr, err := d.listen(ip)
	if err != nil {
		return nil, fmt.Errorf("mainlinetest: %w", err)
	}
	n := &Node{
		Node:   krpc.Node{ID: id, Addr: addr},
		d:      d,
		sock:   sock,
		terse:  len(d.nodes)%2 == 0,
		answer: answer,
		done:   make(chan struct{}),
		peers:  make(map[krpc.ID][]netip.AddrPort),
		items:  make(map[krpc.ID]*krpc.Item),
	}
	if answer == nil {
		n.answer = (*Node).Honest
	}
	d.nodes = append(d.nodes, n)
	for _, x := range d.nodes {
		x.learn(d.nodes)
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

// learn fills the table of a node: a few nodes of each distance.
func (n *Node) learn(all []*Node) {
	var buckets [len(krpc.ID{})*8 + 1]int
	n.table = nil
	for _, x := range all {
		b := common(n.ID, x.ID)
		if x == n || buckets[b] == inBucket {
			continue
		}
		buckets[b]++
		n.table = append(n.table, x.Node)
	}
}

// common returns how many leading bits two ids have in common.
func common(a, b krpc.ID) int {
	for i := range a {
		if x := a[i] ^ b[i]; x != 0 {
			return i*8 + bits.LeadingZeros8(x)
		}
	}
	return len(a) * 8
}

// Routers returns the addresses of the first two nodes, with which others begin.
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

// Announce has all honest nodes keep a peer for a target, as if it had announced itself.
func (d *DHT) Announce(target krpc.ID, peer netip.AddrPort) {
	d.mu.RLock()
	defer d.mu.RUnlock()
	for _, n := range d.nodes {
		n.keepPeer(target, peer)
	}
}

// Close ends all nodes, and waits for them.
func (d *DHT) Close() {
	d.mu.RLock()
	nodes := slices.Clone(d.nodes)
	d.mu.RUnlock()
	for _, n := range nodes {
		n.Close()
	}
}

// Close ends the node. The others still know it.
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
			continue // a query that was too long, or an answer to a closed socket
		}
		from = netip.AddrPortFrom(from.Addr().Unmap(), from.Port())
		q, err := krpc.Decode(slices.Clone(buf[:size]))
		if err != nil || q.Kind != krpc.Query || !from.Addr().IsLoopback() {
			continue
		}
		n.d.queries.Add(1)
		for _, packet := range n.answer(n, q, from) {
			n.sock.WriteToUDPAddrPort(packet, from) // on loopback
		}
	}
}
