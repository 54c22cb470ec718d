package dht

import (
	"context"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/dht/krpc"
	"github.com/mosaik-go/mosaik/status"
)

// Announcement timing.
const (
	renewInterval        = 10 * time.Minute // DHT nodes keep a peer for half an hour or more
	renewAfter           = renewInterval * 9 / 10
	relayRecordTTL       = 2 * renewInterval // how long another node's relay record keeps its slot
	addressCheckInterval = 10 * time.Second  // how often an announced node checks its public address
)

// errNotAccepted reports that lookups work, but other nodes cannot find this one.
var errNotAccepted = reason.NewError(status.CodeDHTNotAnnounced,
	"no DHT node accepts this node's announcement, so other nodes cannot find it in the DHT")

// announcement identifies a port that one DHT node stores for a target.
type announcement struct {
	target      krpc.ID
	storageNode netip.AddrPort
	port        uint16
}

// receipt records when data was stored. Its content is the write token of an announcement, or the encoded relay record.
type receipt struct {
	at      time.Time
	content string
}

// covers reports whether the same content was stored so recently that it needs no renewal.
func (r receipt) covers(content []byte) bool {
	return r.content == string(content) && time.Since(r.at) < renewAfter
}

// announce sends the node's ports to each storage node of a search that lacks them. It reports whether any storage node
// accepted them for the first time, and returns errNotAccepted if no storage node has them.
//
// A storage node derives its write token from the sender's IP address. A changed token therefore also triggers an
// announcement, because the public address may have changed.
func (w *worker) announce(ctx context.Context, c *client, s *search) (added bool, err error) {
	maps.DeleteFunc(w.announced, func(_ announcement, r receipt) bool { return time.Since(r.at) > relayRecordTTL })
	for _, port := range w.ports {
		nodes := s.storageNodes()
		missing := slices.DeleteFunc(slices.Clone(nodes), func(k candidate) bool {
			return w.announced[announcement{s.target, k.Addr, port}].covers(k.token)
		})
		if len(missing) == 0 {
			continue
		}
		accepted := c.store(ctx, s.target, missing, krpc.Message{Method: krpc.AnnouncePeer, Port: port})
		for _, k := range accepted {
			a := announcement{s.target, k.Addr, port}
			_, before := w.announced[a]
			added = added || !before
			w.announced[a] = receipt{time.Now(), string(k.token)}
		}
		total := len(nodes) - len(missing) + len(accepted)
		w.source.cfg.Logger.Debug("announced in the DHT", "port", port, "nodes", total)
		if total == 0 {
			err = errNotAccepted
		}
	}
	return added, err
}

// publishRelayRecord stores the node's relay addresses in its slot. It does nothing if another node has a recent record
// there, because one reachable node is enough to join the network. The record is rewritten when the relays change.
func (w *worker) publishRelayRecord(ctx context.Context, c *client, r *rendezvous, self id.PeerAddr) error {
	data, ok := encodeRelayRecord(self, c.scope)
	if !ok || w.relayRecords[r.target].covers(data) {
		return nil
	}
	slot := int(self.ID[0]) % numSlots
	old, _, search := c.lookupItem(ctx, r, slot, w.bootstrap.seeds())
	seq := time.Now().Unix()
	if old != nil {
		owner, ok := decodeRelayRecord(old.Data(), c.scope)
		if ok && owner.ID != self.ID && old.Seq > seq-int64(relayRecordTTL/time.Second) && old.Seq <= seq {
			w.relayRecords[r.target] = receipt{time.Now(), string(data)}
			return nil
		}
		seq = max(seq, old.Seq+1) // on overflow, the current time wins
	}
	stored := len(c.store(ctx, search.target, search.storageNodes(), krpc.Message{Method: krpc.Put, Item: krpc.NewItem(r.key, salt(slot), data, seq)}))
	w.source.cfg.Logger.Debug("published relay addresses in the DHT", "slot", slot, "nodes", stored)
	if stored == 0 {
		return errNotAccepted
	}
	w.relayRecords[r.target] = receipt{time.Now(), string(data)}
	return nil
}

// addressChanged pings a DHT node and reports whether this host's public IP address has changed since the last lookup.
// Hosts behind a NAT get no other signal when the router's public address changes.
func (w *worker) addressChanged(ctx context.Context) bool {
	known := w.bootstrap.known
	if len(known) == 0 {
		return false
	}
	c, err := w.bootstrap.open()
	if err != nil {
		return false
	}
	defer c.close()
	for _, i := range rand.Perm(len(known))[:min(len(known), 3)] { // nodes leave the DHT, and some do not report the address
		if m, err := c.query(ctx, known[i], krpc.Message{Method: krpc.Ping}); err == nil && m.SeenAt.IsValid() {
			return m.SeenAt.Addr() != w.publicIP
		}
	}
	return false
}
