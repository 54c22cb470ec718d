package discovery

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/catalog"
	"github.com/mosaik-go/mosaik/discovery/internal/overlay"
	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/net/agent"
)

// Timing and limits of address books.
const (
	// bookInitialDelay is the time from startup to the first write.
	bookInitialDelay = 5 * time.Second
	// bookCheckInterval is the time between checks for changes.
	bookCheckInterval = time.Minute
	// bookRefreshInterval is the time after which a book is rewritten even if no address has changed.
	bookRefreshInterval = time.Hour
	// bookCloseTimeout is how long Close waits for a slow disk.
	bookCloseTimeout = time.Second
	maxBookPeers     = overlay.MaxRemembered
	maxBookBytes     = 2 << 20
)

// bookWriter saves peer addresses to the address books. It runs in a separate goroutine, so that a hung disk cannot
// block Close.
type bookWriter struct {
	d *Discovery
	// stop asks run to exit, after a final write if the value is true. Its capacity is one.
	stop chan bool
	// done is closed when run has exited.
	done chan struct{}

	mu sync.Mutex
	// all holds the books in use. It is guarded by mu.
	all []*addressBook
}

// addressBook is an address book in use. Its fields are owned by bookWriter.run.
type addressBook struct {
	agent.AddressBook
	// written is the content of the last successful write. Nil means that the content is unknown.
	written []bookEntry
	// writtenAt is the time of the last write attempt.
	writtenAt time.Time
	// failed is true if the last write failed.
	failed bool
	// loaded is true once the book has been read. Until then it is not overwritten. UseAddressBook also sets it.
	loaded atomic.Bool
}

// bookEntry is the stored form of one peer.
type bookEntry struct {
	Peer PeerAddr  `json:"peer"`
	Seen time.Time `json:"seen"`
	Name string    `json:"name,omitempty"` // lets a status name the voters that have not started since a restart
}

type bookFile struct {
	Version int         `json:"version"`
	Peers   []bookEntry `json:"peers"`
}

const bookVersion = 1

func newBookWriter(d *Discovery) *bookWriter {
	return &bookWriter{d: d, stop: make(chan bool, 1), done: make(chan struct{})}
}

// UseAddressBook implements [agent.Agent].
func (na nodeAgent) UseAddressBook(b agent.AddressBook) {
	book := na.books.add(b)
	if book == nil {
		return
	}
	err := na.books.load(book)
	if err != nil {
		na.log.Warn("failed to read the address book; retrying in the background", "err", err)
	}
}

// add registers a book. It returns nil if the book is already registered.
func (b *bookWriter) add(book agent.AddressBook) *addressBook {
	b.mu.Lock()
	defer b.mu.Unlock()
	if reflect.TypeOf(book).Comparable() && slices.ContainsFunc(b.all, func(old *addressBook) bool { return old.AddressBook == book }) {
		return nil
	}
	added := &addressBook{AddressBook: book}
	b.all = append(b.all, added)
	return added
}

// load reads a book and dials its peers. A book with invalid content counts as empty.
func (b *bookWriter) load(book *addressBook) error {
	d := b.d
	data, err := book.LoadPeers(d.env.Network)
	if err != nil {
		return err
	}
	defer book.loaded.Store(true)
	if len(data) == 0 {
		return nil
	}
	peers, err := decodeBook(data, d.self, time.Now())
	if err != nil {
		d.log.Warn("failed to read the address book; it will be overwritten", "err", err)
	}
	if len(peers) == 0 {
		return nil
	}
	d.neighbors.mu.Lock()
	for _, e := range peers {
		d.neighbors.contacts.Remember(e.Peer, e.Seen)
		if d.env.Names.Name(e.Peer.ID) == "" {
			d.env.Names.Set(e.Peer.ID, names.Clean(e.Name))
		}
	}
	d.neighbors.awaitBookLocked(peers)
	d.neighbors.mu.Unlock()
	d.neighbors.wake()
	d.log.Info("dialing peers from the address book", "peers", len(peers))
	return nil
}

// loadAll retries the books that could not be read, and returns all books that have been read.
func (b *bookWriter) loadAll() (loaded []*addressBook) {
	b.mu.Lock()
	all := slices.Clone(b.all)
	b.mu.Unlock()
	for _, book := range all {
		var err error
		if !book.loaded.Load() {
			err = b.load(book)
		}
		if err == nil {
			loaded = append(loaded, book)
		}
	}
	return loaded
}

// decodeBook parses a book and drops unusable entries.
func decodeBook(data []byte, self PeerID, now time.Time) ([]bookEntry, error) {
	var c bookFile
	if len(data) > maxBookBytes {
		return nil, fmt.Errorf("size of %d bytes exceeds the limit of %d", len(data), maxBookBytes)
	}
	if err := json.Unmarshal(data, &c); err != nil {
		return nil, err
	}
	if c.Version != bookVersion {
		return nil, fmt.Errorf("unsupported version %d, want %d", c.Version, bookVersion)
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
	return out[:min(len(out), maxBookPeers)], nil
}

// run saves the books periodically and on shutdown.
func (b *bookWriter) run() {
	defer close(b.done)
	timer := time.NewTimer(bookInitialDelay)
	defer timer.Stop()
	for {
		select {
		case save := <-b.stop:
			if save {
				b.save(true)
			}
			return
		case <-timer.C:
			b.save(false)
			timer.Reset(bookCheckInterval)
		}
	}
}

// save writes each book that is out of date, or every book if force is true. It never writes an empty list, because the
// previous content is more useful at the next start.
func (b *bookWriter) save(force bool) {
	all := b.loadAll()
	if len(all) == 0 {
		return
	}
	peers := b.collect()
	if len(peers) == 0 {
		return
	}
	data, err := json.MarshalIndent(bookFile{bookVersion, peers}, "", " ")
	if err != nil {
		panic("discovery: address book: " + err.Error()) // the content always marshals
	}
	same := func(x, y bookEntry) bool { return x.Peer.ID == y.Peer.ID && slices.Equal(x.Peer.Addrs, y.Peer.Addrs) }
	for _, book := range all {
		unchanged := slices.EqualFunc(peers, book.written, same)
		if !force && time.Since(book.writtenAt) < bookRefreshInterval && unchanged {
			continue
		}
		book.written, book.writtenAt = peers, time.Now()
		err := book.SavePeers(b.d.env.Network, data)
		if err != nil && !book.failed {
			b.d.log.Warn("failed to write the address book; after a restart this node will know only previously saved peers", "err", err)
		}
		book.failed = err != nil
		if book.failed {
			book.written = nil // retry at the next check
		}
	}
}

// collect selects the peers to save, in this order: expected group members, remembered contacts for up to half of the
// book, peers in the catalog, and the remaining remembered contacts. Within the last three classes it prefers the peers
// nearest by XOR distance.
func (b *bookWriter) collect() []bookEntry {
	now := time.Now().UTC()
	var members, remembered []bookEntry
	ns := b.d.neighbors
	ns.mu.Lock()
	for _, k := range ns.contacts.All() {
		switch {
		case k.Member:
			members = append(members, bookEntry{Peer: k.Addr, Seen: now})
		case k.Origin == overlay.Remembered:
			remembered = append(remembered, bookEntry{Peer: k.Addr, Seen: k.Seen.UTC()})
		}
	}
	ns.mu.Unlock()
	self := b.d.self
	slices.SortFunc(remembered, func(x, y bookEntry) int { return overlay.CompareDistance(self, x.Peer.ID, y.Peer.ID) })
	half := min(len(remembered), maxBookPeers/2)

	snap := b.d.Catalog().snap()
	records := slices.Concat(snap.peers, snap.lost)
	slices.SortFunc(records, func(x, y *catalog.Record) int { return overlay.CompareDistance(self, x.Entry.Peer, y.Entry.Peer) })
	var present []bookEntry
	for _, r := range records[:min(len(records), maxBookPeers)] {
		present = append(present, bookEntry{Peer: PeerEntry{r.Entry}.Addr(), Seen: now})
	}

	var out []bookEntry
	seen := make(map[PeerID]bool)
	for _, e := range slices.Concat(members, remembered[:half], present, remembered[half:]) {
		if len(out) < maxBookPeers && !seen[e.Peer.ID] && len(e.Peer.Addrs) > 0 {
			seen[e.Peer.ID], e.Name = true, b.d.env.Names.Name(e.Peer.ID)
			out = append(out, e)
		}
	}
	return out
}

// requestStop asks run to exit, after a final write if save is true.
func (b *bookWriter) requestStop(save bool) { b.stop <- save }

// wait waits up to bookCloseTimeout for run to exit.
func (b *bookWriter) wait() {
	if !chans.WaitFor(bookCloseTimeout, b.done) {
		b.d.log.Warn("the address book is still being written; closing without waiting for the disk")
	}
}
