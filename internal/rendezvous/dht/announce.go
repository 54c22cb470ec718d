package dht

import (
	"context"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/reason"
	"github.com/mosaik-go/mosaik/internal/rendezvous/dht/krpc"
	"github.com/mosaik-go/mosaik/status"
)

// Announcement timing.
const (
	renewEvery   = 10 * time.Minute // DHT nodes keep a peer for half an hour or more
	renewAfter   = renewEvery * 9 / 10
	wordFor      = 2 * renewEvery   // how long another node's relay record keeps its slot
	addressEvery = 10 * time.Second // how often an announced node checks its public address
)

// errNotAccepted reports that lookups work, but other nodes cannot find this one.
var errNotAccepted = reason.NewError(status.CodeDHTNotAnnounced,
	"no DHT node accepts this node's announcement, so other nodes cannot find it in the DHT")

// announcement identifies a port that one DHT node stores for a target.
type announcement struct {
	target krpc.ID
	keeper netip.AddrPort
	port   uint16
}

// receipt records when data was stored. Its content is the write token of an announcement, or the encoded relay record.
type receipt struct {
	at   time.Time
	with string
}

// covers reports whether the same content was stored so recently that it needs no renewal.
func (r receipt) covers(with []byte) bool {
	return r.with == string(with) && time.Since(r.at) < renewAfter
}

// announce sends the node's ports to each storage node of a search that lacks them. It reports whether any storage node
// accepted them for the first time, and returns errNotAccepted if no storage node has them.
//
// A storage node derives its write token from the sender's IP address. A changed token therefore also triggers an
// announcement, because the public address may have changed.
func (d *side) announce(ctx context.Context, c *client, s *search) (added bool, err error) {
	maps.DeleteFunc(d.announced, func(_ announcement, r receipt) bool { return time.Since(r.at) > wordFor })
	for _, port := range d.ports {
		keepers := s.keepers()
		missing := slices.DeleteFunc(slices.Clone(keepers), func(k place) bool {
			return d.announced[announcement{s.target, k.Addr, port}].covers(k.token)
		})
		if len(missing) == 0 {
			continue
		}
		accepted := c.store(ctx, s.target, missing, krpc.Message{Method: krpc.AnnouncePeer, Port: port})
		for _, k := range accepted {
			a := announcement{s.target, k.Addr, port}
			_, before := d.announced[a]
			added = added || !before
			d.announced[a] = receipt{time.Now(), string(k.token)}
		}
		total := len(keepers) - len(missing) + len(accepted)
		d.s.cfg.Logger.Debug("announced in the DHT", "port", port, "nodes", total)
		if total == 0 {
			err = errNotAccepted
		}
	}
	return added, err
}

// publishRelayRecord stores the node's relay addresses in its slot. It does nothing if another node has a recent record
// there, because one reachable node is enough to join the network. The record is rewritten when the relays change.
func (d *side) leaveWord(ctx context.Context, c *client, r *rendezvous, self id.PeerAddr) error {
	data, ok := wordOf(self, c.scope)
	if !ok || d.words[r.target].covers(data) {
		return nil
	}
	slot := int(self.ID[0]) % slots
	old, _, search := c.item(ctx, r, slot, d.begins.nodes())
	seq := time.Now().Unix()
	if old != nil {
		who, ok := readWord(old.Data(), c.scope)
		if ok && who.ID != self.ID && old.Seq > seq-int64(wordFor/time.Second) && old.Seq <= seq {
			d.words[r.target] = receipt{time.Now(), string(data)}
			return nil
		}
		seq = max(seq, old.Seq+1) // on overflow, the current time wins
	}
	kept := len(c.store(ctx, search.target, search.keepers(), krpc.Message{Method: krpc.Put, Item: krpc.NewItem(r.key, salt(slot), data, seq)}))
	d.s.cfg.Logger.Debug("published relay addresses in the DHT", "slot", slot, "nodes", kept)
	if kept == 0 {
		return errNotAccepted
	}
	d.words[r.target] = receipt{time.Now(), string(data)}
	return nil
}

// addressChanged pings a DHT node and reports whether this host's public IP address has changed since the last lookup.
// Hosts behind a NAT get no other signal when the router's public address changes.
func (d *side) addressChanged(ctx context.Context) bool {
	known := d.begins.known
	if len(known) == 0 {
		return false
	}
	c, err := d.begins.open()
	if err != nil {
		return false
	}
	defer c.close()
	for _, i := range rand.Perm(len(known))[:min(len(known), 3)] { // nodes leave the DHT, and some do not report the address
		if m, err := c.ask(ctx, known[i], krpc.Message{Method: krpc.Ping}); err == nil && m.SeenAt.IsValid() {
			return m.SeenAt.Addr() != d.own
		}
	}
	return false
}
