package dht

import (
	"net/netip"
	"strings"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/dht/krpc"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// Limits of a relay record.
const (
	maxRelayAddrs      = 6
	maxRelayAddrSize   = 200                // bytes per address
	maxRelayRecordSize = krpc.MaxValue - 10 // total bytes, leaving room for the bencoding
)

// relayRecord is the BEP 44 item that a node publishes if it is not directly dialable. It holds the node's id and relay
// addresses.
type relayRecord struct{ id.PeerAddr }

func (r *relayRecord) Fields(c *wirefmt.Coder) {
	c.Array(r.ID[:])
	wirefmt.List(c, &r.Addrs, maxRelayAddrs, 1, func(a *string, c *wirefmt.Coder) { c.Text(a, maxRelayAddrSize) })
}

// encodeRelayRecord returns the relay record of a node, or false if the node has no relay address in the scope.
func encodeRelayRecord(self id.PeerAddr, s scope) (data []byte, ok bool) {
	w := relayRecord{id.PeerAddr{ID: self.ID}}
	for _, a := range self.Addrs {
		if !strings.Contains(a, transport.RelaySuffix) || !inScope(a, s) || len(a) > maxRelayAddrSize || len(w.Addrs) == maxRelayAddrs {
			continue
		}
		w.Addrs = append(w.Addrs, a)
		if longer := wirefmt.Append(nil, &w); len(longer) <= maxRelayRecordSize {
			data = longer
		} else {
			w.Addrs = w.Addrs[:len(w.Addrs)-1]
		}
	}
	return data, len(data) > 0
}

// decodeRelayRecord decodes the content of a slot. It drops addresses that are not relay addresses in the scope.
func decodeRelayRecord(data []byte, s scope) (id.PeerAddr, bool) {
	var w relayRecord
	if err := wirefmt.Decode(data, &w); err != nil {
		return id.PeerAddr{}, false
	}
	addrs := w.Addrs[:0]
	for _, a := range w.Addrs {
		if strings.Contains(a, transport.RelaySuffix) && inScope(a, s) {
			addrs = append(addrs, a)
		}
	}
	w.Addrs = addrs
	return w.PeerAddr, len(addrs) > 0 && !w.ID.IsZero()
}

// inScope reports whether a multiaddr starts with an IP address in the scope.
func inScope(addr string, s scope) bool {
	parts := strings.SplitN(addr, "/", 4)
	if len(parts) < 4 || parts[0] != "" || parts[1] != "ip4" && parts[1] != "ip6" {
		return false
	}
	ip, err := netip.ParseAddr(parts[2])
	return err == nil && s&scopeOf(ip) != 0
}
