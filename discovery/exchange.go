package discovery

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/antientropy"
	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// exchange is one round of the anti-entropy protocol on one stream.
//
//	initiator                                responder
//	Open{salt, digests, local entry} ──▶
//	                                 ◀──     Rows of the buckets that differ …, Done
//	Updates …, Prefixes …, Done      ──▶
//	                                 ◀──     Updates …, Done
//
// A neighbor or an unlisted node omits its entry. The responder applies all updates before it sends the final Done.
// If the initiator knows no peers yet, the responder sends its updates before the rows, which saves a round trip.
// A stream that starts with Updates is a notification: the responder applies the updates and replies with Done.
type exchange struct {
	d      *Discovery
	stream transport.Stream
	peer   PeerID
	r      *link.Reader
	w      *link.Writer
	// readBudget and sendBudget are the numbers of bytes that may still be read and sent.
	readBudget int
	sendBudget int
	forward    forwardBudget

	// sent and received count updates.
	sent, received int
	// receivedBytes is the size of the received updates.
	receivedBytes int
	// more is true if one side had more updates than fit into this exchange.
	more bool
}

// firstFrameTimeout is how long the responder waits for the first frame.
const firstFrameTimeout = 5 * time.Second

// stepsPerPurge is the initiator's PurgeAfter in units of [wire.Open.Step].
const stepsPerPurge = 3

// batchBytes is the size at which a batch of updates is flushed as a frame.
const batchBytes = 48 << 10

// newExchange returns an exchange on s that reads and writes through rw.
func (d *Discovery) newExchange(s transport.Stream, rw link.Stream) *exchange {
	return &exchange{
		d:          d,
		stream:     s,
		peer:       s.Peer(),
		r:          link.NewReader(rw, wire.MaxSyncFrame),
		w:          link.NewWriter(rw, link.WriterConfig{MaxFrame: wire.MaxSyncFrame}),
		readBudget: maxSyncReadBytes,
		sendBudget: maxSyncSendBytes,
		forward:    forwardBudget{left: maxForwarded},
	}
}

func (x *exchange) read() (wire.Frame, error) {
	body, err := x.r.Next()
	if err != nil {
		return nil, err
	}
	x.readBudget -= len(body)
	if x.readBudget < 0 {
		return nil, violation("more than %d bytes in one exchange", maxSyncReadBytes)
	}
	f, err := wire.Decode(body)
	if err != nil {
		return nil, violation("%v", err)
	}
	return f, nil
}

func (x *exchange) write(ctx context.Context, f wire.Frame) error { return x.w.Append(ctx, f.Append) }

// initiate runs the initiator's side of the exchange.
func (x *exchange) initiate(ctx context.Context) error {
	items := x.d.store.items()
	purgeAfter := x.d.cfg.PurgeAfter.Milliseconds()
	open := &wire.Open{Step: max(1, purgeAfter/stepsPerPurge)}  // the resolution at which heartbeat times are compared
	if !x.d.env.Unlisted && !x.d.neighbors.isNeighbor(x.peer) { // a neighbor gets the entry by gossip
		open.Self = x.d.store.local()
	}
	rand.Read(open.Salt[:]) // documented never to fail
	buckets := antientropy.Buckets(len(items))
	open.Digests = antientropy.Digests(items, open.Salt, open.Step, buckets)
	if err := x.write(ctx, open); err != nil {
		return err
	}
	differing, rows, err := x.readRows(buckets)
	if err != nil {
		return err
	}
	early := x.received
	if early > 0 {
		items = x.d.store.items()
	}
	recent := func(r *wire.Row) bool { return r.Age <= purgeAfter } // older rows are not requested
	plan := antientropy.Compare(antientropy.In(items, differing, buckets), rows, open.Step, recent)
	if !x.d.env.Unlisted {
		if err := x.send(ctx, plan.Send, plan.SendHeartbeats); err != nil {
			return err
		}
	}
	for want := range chunk(&plan.Want) {
		if err := x.write(ctx, want); err != nil {
			return err
		}
	}
	if err := x.write(ctx, wire.Done{}); err != nil {
		return err
	}
	_, err = x.receiveAll(false)
	if wanted := len(plan.Want.Entries) + len(plan.Want.Heartbeats); x.received-early < wanted && x.receivedBytes > maxSyncSendBytes/2 {
		x.more = true
	}
	return err
}

// readRows reads the responder's rows for the buckets whose digests differ, and applies its early updates.
func (x *exchange) readRows(buckets int) (differing []uint32, rows []wire.Row, err error) {
	for first := true; ; {
		f, err := x.read()
		if err != nil {
			return nil, nil, err
		}
		switch f := f.(type) {
		case wire.Updates:
			if err := x.apply(f); err != nil {
				return nil, nil, err
			}
		case *wire.Rows:
			if first {
				differing, first = f.Buckets, false
			} else if len(f.Buckets) > 0 {
				return nil, nil, violation("duplicate bucket list")
			}
			rows = append(rows, f.Rows...) // bounded by readBudget
		case wire.Done:
			if n := len(differing); n > 0 && differing[n-1] >= uint32(buckets) {
				return nil, nil, violation("bucket %d out of range, have %d", differing[n-1], buckets)
			}
			return differing, rows, nil
		default:
			return nil, nil, violation("got %T, want rows", f)
		}
	}
}

// serve runs the responder's side of the exchange.
// The caller sends the final Done frame.
func (x *exchange) serve(ctx context.Context) error {
	x.stream.SetReadDeadline(time.Now().Add(firstFrameTimeout))
	f, err := x.read()
	if err != nil {
		return err
	}
	x.stream.SetReadDeadline(time.Time{})
	switch f := f.(type) {
	case *wire.Open:
		return x.respond(ctx, f)
	case wire.Updates:
		return x.apply(f)
	default:
		return violation("unexpected first frame %T", f)
	}
}

func (x *exchange) respond(ctx context.Context, open *wire.Open) error {
	if open.Self.Entry != nil {
		if err := x.d.applySenderEntry(open.Self, x.peer); err != nil {
			return err
		}
	}
	items := x.d.store.items()
	n := len(open.Digests)
	differing := antientropy.Differing(open.Digests, antientropy.Digests(items, open.Salt, open.Step, n))
	localItems := antientropy.In(items, differing, n)
	if err := x.send(ctx, x.earlyEntries(open, localItems), nil); err != nil {
		return err
	}
	rows := &wire.Rows{Buckets: differing}
	for i := range localItems {
		rows.Rows = append(rows.Rows, localItems[i].Row)
		if len(rows.Rows) == wire.MaxRows {
			if err := x.write(ctx, rows); err != nil {
				return err
			}
			rows = new(wire.Rows)
		}
	}
	if err := x.write(ctx, rows); err != nil {
		return err
	}
	if err := x.write(ctx, wire.Done{}); err != nil {
		return err
	}
	want, err := x.receiveAll(true)
	if err != nil {
		return err
	}
	at := make(map[wire.Prefix]PeerID, len(localItems))
	for i := range localItems {
		at[localItems[i].Prefix] = localItems[i].Peer
	}
	if err := x.send(ctx, resolvePrefixes(want.Entries, at), resolvePrefixes(want.Heartbeats, at)); err != nil {
		return err
	}
	x.d.store.flush()
	return nil
}

// earlyEntries returns the peers whose entries a new node would request. It returns nil for any other initiator.
func (x *exchange) earlyEntries(open *wire.Open, items []antientropy.Item) (peers []PeerID) {
	isNew := antientropy.OnlyBucketOf(x.peer, open.Digests) && !x.d.neighbors.isNeighbor(x.peer)
	if !isNew {
		return nil
	}
	for i := range items {
		if it := &items[i]; it.Peer != x.peer && it.Age/stepsPerPurge < open.Step {
			peers = append(peers, it.Peer)
		}
	}
	return peers
}

// resolvePrefixes maps prefixes to peer IDs, dropping duplicates and unknown prefixes.
func resolvePrefixes(prefixes []wire.Prefix, at map[wire.Prefix]PeerID) []PeerID {
	var out []PeerID
	seen := make(map[wire.Prefix]bool, len(prefixes))
	for _, p := range prefixes {
		if peer, ok := at[p]; ok && !seen[p] {
			seen[p] = true
			out = append(out, peer)
		}
	}
	return out
}

// receiveAll applies incoming updates until Done, and returns the prefixes that the peer requested.
func (x *exchange) receiveAll(allowRequests bool) (want wire.Prefixes, err error) {
	for {
		f, err := x.read()
		if err != nil {
			return want, err
		}
		switch f := f.(type) {
		case wire.Updates:
			if err := x.apply(f); err != nil {
				return want, err
			}
		case *wire.Prefixes:
			if !allowRequests {
				return want, violation("unexpected request from the responder")
			}
			want.Entries = append(want.Entries, f.Entries...) // bounded by readBudget
			want.Heartbeats = append(want.Heartbeats, f.Heartbeats...)
		case wire.Done:
			return want, nil
		default:
			return want, violation("unexpected frame %T in an exchange", f)
		}
	}
}

func (x *exchange) apply(updates wire.Updates) error {
	for _, u := range updates {
		if _, err := x.d.applyUpdate(u, x.peer, &x.forward); err != nil {
			return err
		}
		x.received++
		x.receivedBytes += u.Size()
	}
	return nil
}

// send sends the given peers' entries and heartbeats until sendBudget is exhausted. The rest is left for the next
// exchange.
func (x *exchange) send(ctx context.Context, entries, heartbeats []PeerID) error {
	var frame wire.Updates
	size := 0
	add := func(u wire.Update) error {
		x.sendBudget -= u.Size()
		if x.sendBudget < 0 {
			x.more = true
			return nil
		}
		frame = append(frame, u)
		x.sent++
		size += u.Size()
		if size < batchBytes && len(frame) < wire.MaxUpdates {
			return nil
		}
		err := x.write(ctx, frame)
		frame, size = frame[:0], 0
		return err
	}
	for _, p := range entries {
		if u, ok := x.d.store.lookup(p); ok {
			if err := add(u); err != nil {
				return err
			}
		}
	}
	for _, p := range heartbeats {
		if u, ok := x.d.store.lookup(p); ok && u.Heartbeat != nil {
			if err := add(wire.Update{Heartbeat: u.Heartbeat, Age: u.Age}); err != nil {
				return err
			}
		}
	}
	if len(frame) == 0 {
		return nil
	}
	return x.write(ctx, frame)
}

// chunk splits a list of prefixes into frames.
func chunk(want *wire.Prefixes) func(yield func(*wire.Prefixes) bool) {
	return func(yield func(*wire.Prefixes) bool) {
		entries, heartbeats := want.Entries, want.Heartbeats
		for len(entries)+len(heartbeats) > 0 {
			e, b := min(len(entries), wire.MaxRows), min(len(heartbeats), wire.MaxRows)
			if !yield(&wire.Prefixes{Entries: entries[:e], Heartbeats: heartbeats[:b]}) {
				return
			}
			entries, heartbeats = entries[e:], heartbeats[b:]
		}
	}
}
