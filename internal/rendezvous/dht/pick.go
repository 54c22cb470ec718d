package dht

import (
	"bytes"
	"cmp"
	"crypto/sha1"
	"math/rand/v2"
	"net/netip"
	"slices"

	"github.com/mosaik-go/mosaik/internal/rendezvous/dht/krpc"
)

// triedMost bounds the peers that are tried after one lookup.
const triedMost = 32

// pick puts the peers that a lookup found in the order in which to try them, and leaves out all but some. seen says how many
// nodes of the DHT know each.
//
// A machine can announce any number of peers. So those come first that as many nodes know as an honest peer's, and from
// each IP address one before all others. Half of them are in an order that is the same for all nodes of the network, so
// that they meet at the same few; the others are drawn at random, since that order can be exploited.
func pick(target krpc.ID, seen map[netip.AddrPort]int) []netip.AddrPort {
	type peer struct {
		netip.AddrPort
		doubtful bool // few nodes know it
		nth      int  // of those with its IP address
		order    [sha1.Size]byte
	}
	most := 0
	for _, n := range seen {
		most = max(most, n)
	}
	all := make([]peer, 0, len(seen))
	for a := range seen {
		text, _ := a.MarshalBinary()
		all = append(all, peer{AddrPort: a, doubtful: 2*seen[a] <= most, order: sha1.Sum(append(target[:], text...))})
	}
	slices.SortFunc(all, func(a, b peer) int {
		return cmp.Or(less(a.doubtful, b.doubtful), bytes.Compare(a.order[:], b.order[:]))
	})
	at := make(map[netip.Addr]int)
	for i := range all {
		all[i].nth = at[all[i].Addr()]
		at[all[i].Addr()]++
	}
	slices.SortStableFunc(all, func(a, b peer) int { return cmp.Or(less(a.doubtful, b.doubtful), cmp.Compare(a.nth, b.nth)) })

	var out []netip.AddrPort
	for len(all) > 0 && len(out) < triedMost {
		i := 0
		if len(out)%2 == 1 {
			i = rand.IntN(len(all))
		}
		out = append(out, all[i].AddrPort)
		all = slices.Delete(all, i, i+1)
	}
	return out
}

// less orders false before true.
func less(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	default:
		return 1
	}
}
