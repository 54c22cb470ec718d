package dhttest

import (
	"crypto/sha1"
	"math/rand/v2"
	"net/netip"
	"slices"

	"github.com/mosaik-go/mosaik/internal/net/rendezvous/dht/krpc"
)

// Error codes of BEP 5 and BEP 44.
const (
	protocolError = 203
	badSignature  = 206
	oldSequence   = 302
)

// Reply returns a response to q that has only the mandatory fields.
func (n *Node) Reply(q krpc.Message) krpc.Message {
	return krpc.Message{Transaction: q.Transaction, Kind: krpc.Response, ID: n.ID}
}

// Honest handles a query according to the protocol.
func (n *Node) Honest(q krpc.Message, from netip.AddrPort) [][]byte {
	a := n.Reply(q)
	a.SeenAt = from
	reject := func(code int, reason string) {
		a = krpc.Message{Transaction: q.Transaction, Kind: krpc.Error, Code: code, Reason: reason}
	}
	near := n.closest(q.Target)
	n.mu.Lock()
	defer n.mu.Unlock()
	switch q.Method {
	case krpc.Ping:
	case krpc.FindNode:
		a.Nodes = near
	case krpc.GetPeers:
		a.Nodes, a.Token = near, n.token(from)
		a.Peers = slices.Clone(n.peers[q.Target])
		rand.Shuffle(len(a.Peers), func(i, j int) { a.Peers[i], a.Peers[j] = a.Peers[j], a.Peers[i] })
		a.Peers = a.Peers[:min(len(a.Peers), maxPeers)]
		if len(a.Peers) > 0 && n.terse {
			a.Nodes = nil
		}
	case krpc.AnnouncePeer:
		if string(q.Token) != string(n.token(from)) || q.Port == 0 {
			reject(protocolError, "bad token or port")
			break
		}
		n.storePeerLocked(q.Target, netip.AddrPortFrom(from.Addr(), q.Port))
	case krpc.Get:
		a.Nodes, a.Token = near, n.token(from)
		a.Item = n.items[q.Target]
	case krpc.Put:
		i := q.Item
		switch {
		case i == nil || string(q.Token) != string(n.token(from)):
			reject(protocolError, "bad token or no item")
		case !i.Valid():
			reject(badSignature, "bad signature")
		default:
			at := krpc.TargetOf(i.Key[:], i.Salt)
			if old := n.items[at]; old != nil && old.Seq > i.Seq {
				reject(oldSequence, "old sequence number")
				break
			}
			n.items[at] = i
		}
	default:
		reject(204, "unknown method")
	}
	return [][]byte{a.Append(nil)}
}

// closest returns the nodes in the routing table that are closest to target.
func (n *Node) closest(target krpc.ID) []krpc.Node {
	n.d.mu.RLock()
	all := slices.Clone(n.table)
	n.d.mu.RUnlock()
	slices.SortFunc(all, func(a, b krpc.Node) int { return target.CompareDistance(a.ID, b.ID) })
	return all[:min(maxNodes, len(all))]
}

// token returns the write token for a sender. Presenting it proves that the sender receives packets at its address.
func (n *Node) token(from netip.AddrPort) []byte {
	sum := sha1.Sum(append(n.ID[:], from.Addr().AsSlice()...))
	return sum[:8]
}

func (n *Node) storePeer(target krpc.ID, peer netip.AddrPort) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.storePeerLocked(target, peer)
}

func (n *Node) storePeerLocked(target krpc.ID, peer netip.AddrPort) {
	if !slices.Contains(n.peers[target], peer) {
		n.peers[target] = append(n.peers[target], peer)
	}
}
