package discovery

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/catalog"
	"github.com/mosaik-go/mosaik/discovery/internal/overlay"
	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/internal/agent"
)

// Times and limits of address books.
const (
	bookFirst   = 5 * time.Second // after the start
	bookEvery   = time.Minute     // between looks whether something has changed
	bookRefresh = time.Hour       // writes again though no address has changed
	bookGrace   = time.Second     // that Close waits for a slow disk
	bookPeers   = overlay.MaxRemembered
	bookBytes   = 2 << 20
)

// books writes down where the peers of a node are. It does that in a goroutine of its own, so that a disk that hangs does
// not keep the node from closing.
type books struct {
	d    *Discovery
	stop chan bool     // capacity one: run is to end; true: after one more write
	done chan struct{} // closed when run has ended

	mu  sync.Mutex
	all []*book // guarded by mu
}

// book is an address book in use. Its fields are owned by run.
type book struct {
	agent.AddressBook
	written []bookEntry // what it holds; nil: not known
	at      time.Time   // of the last write
	failed  bool        // the last write
}

// bookEntry is a peer in an address book.
type bookEntry struct {
	Peer PeerAddr  `json:"peer"`
	Seen time.Time `json:"seen"`
}

type bookContent struct {
	Version int         `json:"version"`
	Peers   []bookEntry `json:"peers"`
}

const bookVersion = 1

func newBooks(d *Discovery) *books {
	return &books{d: d, stop: make(chan bool, 1), done: make(chan struct{})}
}

// UseAddressBook implements [agent.Agent].
func (d inner) UseAddressBook(b agent.AddressBook) {
	if !d.books.add(b) {
		return
	}
	peers, err := d.loadPeers(b)
	if err != nil {
		d.log.Warn("address book not read; it will be replaced", "err", err)
	}
	if len(peers) == 0 {
		return
	}
	d.neighbours.mu.Lock()
	for _, e := range peers {
		d.neighbours.contacts.Remember(e.Peer, e.Seen)
	}
	d.neighbours.awaitBookLocked(peers)
	d.neighbours.mu.Unlock()
	d.neighbours.wake()
	d.log.Info("trying to reach the peers of the last run", "peers", len(peers))
}

// add reports whether the book is a new one.
func (b *books) add(fresh agent.AddressBook) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if reflect.TypeOf(fresh).Comparable() && slices.ContainsFunc(b.all, func(old *book) bool { return old.AddressBook == fresh }) {
		return false
	}
	b.all = append(b.all, &book{AddressBook: fresh})
	return true
}

func (d *Discovery) loadPeers(b agent.AddressBook) ([]bookEntry, error) {
	data, err := b.LoadPeers(d.env.Network)
	if err != nil || len(data) == 0 {
		return nil, err
	}
	return decodeBook(data, d.self, time.Now())
}

// decodeBook reads the content of a book and leaves out what cannot be of use.
func decodeBook(data []byte, self PeerID, now time.Time) ([]bookEntry, error) {
	var c bookContent
	if len(data) > bookBytes {
		return nil, fmt.Errorf("%d bytes, at most %d are allowed", len(data), bookBytes)
	}
	if err := json.Unmarshal(data, &c); err != nil {
		return nil, err
	}
	if c.Version != bookVersion {
		return nil, fmt.Errorf("version %d, this program knows %d", c.Version, bookVersion)
	}
	out := slices.DeleteFunc(c.Peers, func(e bookEntry) bool {
		tooLong := func(a string) bool { return len(a) > wire.MaxAddrBytes }
		return e.Peer.ID == self || e.Peer.ID.IsZero() || len(e.Peer.Addrs) == 0 || len(e.Peer.Addrs) > wire.MaxAddrs ||
			slices.ContainsFunc(e.Peer.Addrs, tooLong)
	})
	for i := range out {
		if out[i].Seen.After(now) {
			out[i].Seen = now
		}
	}
	return out[:min(len(out), bookPeers)], nil
}

// run writes the books from time to time, and at the end.
func (b *books) run() {
	defer close(b.done)
	timer := time.NewTimer(bookFirst)
	defer timer.Stop()
	for {
		select {
		case last := <-b.stop:
			if last {
				b.save(true)
			}
			return
		case <-timer.C:
			b.save(false)
			timer.Reset(bookEvery)
		}
	}
}

// save writes the books for which there is something new, or always all. An empty list replaces nothing: what the books
// have is of more use at the next start.
func (b *books) save(always bool) {
	b.mu.Lock()
	all := slices.Clone(b.all)
	b.mu.Unlock()
	if len(all) == 0 {
		return
	}
	peers := b.collect()
	if len(peers) == 0 {
		return
	}
	data, err := json.MarshalIndent(bookContent{bookVersion, peers}, "", " ")
	if err != nil {
		panic("discovery: address book: " + err.Error()) // all of it is text
	}
	same := func(x, y bookEntry) bool { return x.Peer.ID == y.Peer.ID && slices.Equal(x.Peer.Addrs, y.Peer.Addrs) }
	for _, book := range all {
		if !always && time.Since(book.at) < bookRefresh && slices.EqualFunc(peers, book.written, same) {
			continue
		}
		book.written, book.at = peers, time.Now()
		err := book.SavePeers(b.d.env.Network, data)
		if err != nil && !book.failed {
			b.d.log.Warn("address book not written: after a restart this node knows only what was written before", "err", err)
		}
		if book.failed = err != nil; book.failed {
			book.written = nil // tries again at the next look
		}
	}
}

// collect returns the peers that belong into a book: members that groups expect back, then some that are sought, then
// some of the catalog. Of too many, those nearest by XOR distance stay, as with remembered contacts.
func (b *books) collect() []bookEntry {
	now := time.Now().UTC()
	var members, silent []bookEntry
	h := b.d.neighbours
	h.mu.Lock()
	for _, k := range h.contacts.All() {
		switch {
		case k.Member:
			members = append(members, bookEntry{k.Addr, now})
		case k.Origin == overlay.Remembered:
			silent = append(silent, bookEntry{k.Addr, k.Seen.UTC()})
		}
	}
	h.mu.Unlock()
	self := b.d.self
	slices.SortFunc(silent, func(x, y bookEntry) int { return overlay.CompareDistance(self, x.Peer.ID, y.Peer.ID) })
	few := min(len(silent), bookPeers/2)

	snap := b.d.Catalog().snap()
	here := slices.Concat(snap.signed, snap.lost)
	slices.SortFunc(here, func(x, y *catalog.Record) int { return overlay.CompareDistance(self, x.Entry.Peer, y.Entry.Peer) })
	var present []bookEntry
	for _, r := range here[:min(len(here), bookPeers)] {
		present = append(present, bookEntry{PeerEntry{r.Entry}.Addr(), now})
	}

	var out []bookEntry
	seen := make(map[PeerID]bool)
	for _, e := range slices.Concat(members, silent[:few], present, silent[few:]) {
		if len(out) < bookPeers && !seen[e.Peer.ID] && len(e.Peer.Addrs) > 0 {
			seen[e.Peer.ID] = true
			out = append(out, e)
		}
	}
	return out
}

// finish has run return, after one more write if the node closes in order.
func (b *books) finish(last bool) { b.stop <- last }

// wait waits for run, unless the disk hangs.
func (b *books) wait() {
	timer := time.NewTimer(bookGrace)
	defer timer.Stop()
	select {
	case <-b.done:
	case <-timer.C:
		b.d.log.Warn("the address book is still being written; the node closes without waiting for the disk")
	}
}
