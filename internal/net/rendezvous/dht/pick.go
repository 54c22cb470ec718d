package dht

import (
	"bytes"
	"cmp"
	"crypto/sha1"
	"math/rand/v2"
	"net/netip"
	"slices"

	"github.com/mosaik-go/mosaik/internal/net/rendezvous/dht/krpc"
)

// maxCandidates limits the addresses that are dialed after one lookup.
const maxCandidates = 32

// pick selects up to maxCandidates addresses from a lookup, in dialing order. seen holds the number of DHT nodes that
// list each address.
//
// One host can announce any number of addresses. Addresses that many DHT nodes list therefore rank first, and among
// them the first address of each IP ranks before any second address. Half of the result follows an order that all nodes
// of the network share, so that they meet at the same few peers. The other half is random, because an attacker can
// exploit a fixed order.
func pick(target krpc.ID, seen map[netip.AddrPort]int) []netip.AddrPort {
	type peer struct {
		netip.AddrPort
		doubtful bool // few DHT nodes list the address
		nth      int  // rank among the addresses with the same IP
		order    [sha1.Size]byte
	}
	maxCount := 0
	for _, n := range seen {
		maxCount = max(maxCount, n)
	}
	all := make([]peer, 0, len(seen))
	for a := range seen {
		text, _ := a.MarshalBinary()
		all = append(all, peer{AddrPort: a, doubtful: 2*seen[a] <= maxCount, order: sha1.Sum(append(target[:], text...))})
	}
	slices.SortFunc(all, func(a, b peer) int {
		return cmp.Or(compareBool(a.doubtful, b.doubtful), bytes.Compare(a.order[:], b.order[:]))
	})
	perIP := make(map[netip.Addr]int)
	for i := range all {
		all[i].nth = perIP[all[i].Addr()]
		perIP[all[i].Addr()]++
	}
	slices.SortStableFunc(all, func(a, b peer) int { return cmp.Or(compareBool(a.doubtful, b.doubtful), cmp.Compare(a.nth, b.nth)) })

	var out []netip.AddrPort
	for len(all) > 0 && len(out) < maxCandidates {
		i := 0
		if len(out)%2 == 1 {
			i = rand.IntN(len(all))
		}
		out = append(out, all[i].AddrPort)
		all = slices.Delete(all, i, i+1)
	}
	return out
}

// compareBool orders false before true.
func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	default:
		return 1
	}
}
