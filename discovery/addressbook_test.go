package discovery

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// memBook is an in-memory address book.
type memBook struct {
	mu      sync.Mutex
	data    []byte
	writes  int
	err     error         // returned by SavePeers
	loadErr error         // returned by LoadPeers
	hang    chan struct{} // if not nil, SavePeers blocks on it
}

func (b *memBook) LoadPeers(id.ID) ([]byte, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.data, b.loadErr
}

func (b *memBook) SavePeers(_ id.ID, data []byte) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.hang != nil {
		<-b.hang
	}
	b.writes++
	if b.err == nil {
		b.data = bytes.Clone(data)
	}
	return b.err
}

// state returns the content and the number of writes.
func (b *memBook) state() (text string, writes int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return string(b.data), b.writes
}

func (b *memBook) has(n *testNode) bool {
	text, _ := b.state()
	return strings.Contains(text, n.host.Addr().String())
}

// A restarted node finds its peers without its bootstrap peer, whether it was closed or killed.
func TestRestartWithoutBootstrap(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	for _, killed := range []bool{false, true} {
		t.Run(fmt.Sprintf("killed %v", killed), func(t *testing.T) {
			runSim(t, func(t *testing.T, w *simNetwork) {
				book := new(memBook)
				nodes := w.nodes(3, nodeOptions{})
				n := w.start(nodeOptions{bootstrap: nodes[:1], book: book})
				waitConverged(t, 10*time.Second, append(nodes, n)...)
				if killed {
					time.Sleep(2 * bookInitialDelay)
					n.kill()
				} else {
					n.stop()
				}
				nodes[0].kill()
				time.Sleep(time.Hour)
				again := w.start(nodeOptions{key: n.key, book: book})
				waitConverged(t, 10*time.Second, again, nodes[1], nodes[2])
			})
		})
	}
}

func TestAddressBookIsUpdated(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		book := new(memBook)
		a := w.start(nodeOptions{book: book})
		a.UseAddressBook(book) // adding the same book again has no effect
		b := w.node(a)
		waitConverged(t, time.Second, a, b)
		time.Sleep(10 * time.Minute)
		if text, writes := book.state(); writes != 1 || !book.has(b) {
			t.Errorf("%d writes while nothing changed: %s", writes, text)
		}
		late := new(memBook) // such as the book of a store that a group opens later
		a.UseAddressBook(late)
		time.Sleep(2 * bookCheckInterval)
		if !late.has(b) {
			t.Error("a book that was added later does not list the peer")
		}
		c := w.node(a)
		time.Sleep(2 * bookCheckInterval)
		if text, writes := book.state(); writes != 2 || !book.has(c) {
			t.Errorf("%d writes after one change: %s", writes, text)
		}
		b.stop() // a peer that departs gracefully is dropped from the book
		c.kill() // a crashed peer stays in the book
		time.Sleep(10 * time.Minute)
		if text, _ := book.state(); book.has(b) || !book.has(c) {
			t.Errorf("book after one departure and one crash: %s", text)
		}
		if n := testutil.ToFloat64(a.metrics.sought.gauge); n != 1 {
			t.Errorf("peers_sought = %v, want 1", n)
		}
		if s := a.Status(); len(s.Contacts) != 1 || s.Contacts[0].Origin != "remembered" || s.Contacts[0].Seen.IsZero() ||
			!strings.Contains(s.String(), "no heartbeat from 1 peer, such as "+c.self.Short()) {
			t.Errorf("contacts %+v\n%s", s.Contacts, s)
		}
		a.stop()
		if text, _ := book.state(); !book.has(c) {
			t.Errorf("after closing: %s", text)
		}
	})
}

// A corrupt book is logged and replaced. A failing write is logged once and retried, and a hung write does not block
// Close.
func TestAddressBookFaults(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		first := w.node()
		for name, data := range map[string]string{
			"truncated": `{"version":1,"peers":[{"pe`, "another version": `{"version":7}`, "too large": strings.Repeat(" ", maxBookBytes+1),
		} {
			book := &memBook{data: []byte(data)}
			n := w.start(nodeOptions{bootstrap: []*testNode{first}, book: book})
			time.Sleep(2 * bookInitialDelay)
			if text, _ := book.state(); !n.log.has("failed to read the address book") || !book.has(first) {
				t.Errorf("%s: book contains %s", name, text)
			}
			n.stop()
		}
		full := &memBook{err: errors.New("disk full")}
		n := w.start(nodeOptions{bootstrap: []*testNode{first}, book: full})
		time.Sleep(5 * bookCheckInterval)
		_, writes := full.state()
		if got := n.log.count("failed to write the address book"); got != 1 || writes < 4 {
			t.Errorf("%d warnings after %d writes, want one", got, writes)
		}
		hung := &memBook{hang: make(chan struct{})}
		n = w.start(nodeOptions{bootstrap: []*testNode{first}, book: hung})
		time.Sleep(2 * bookInitialDelay)
		startedAt := time.Now()
		n.stop()
		if d := time.Since(startedAt); d > 2*bookCloseTimeout {
			t.Errorf("a hung disk blocked Close for %v", d)
		}
		close(hung.hang)
	})
}

// A book that cannot be read is not overwritten, and its peers are dialed once it can be read.
func TestUnreadableAddressBookIsKept(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		book, remembered, seed := new(memBook), w.node(), w.node()
		n := w.start(nodeOptions{bootstrap: []*testNode{remembered}, book: book})
		waitConverged(t, time.Second, n, remembered)
		n.stop()
		book.loadErr = errors.New("permission denied")
		n = w.start(nodeOptions{key: n.key, bootstrap: []*testNode{seed}, book: book})
		time.Sleep(2 * bookInitialDelay)
		if text, _ := book.state(); !book.has(remembered) {
			t.Fatalf("the book was overwritten with %s", text)
		}
		book.mu.Lock()
		book.loadErr = nil
		book.mu.Unlock()
		waitConverged(t, 2*bookCheckInterval, n, remembered, seed)
	})
}

// A book is untrusted input, so invalid entries are dropped and its size is limited.
func TestDecodeBook(t *testing.T) {
	t.Parallel()
	now := time.Unix(1e9, 0)
	self, other := id.PeerIDOf(numberedKey(1)), id.PeerIDOf(numberedKey(2))
	entry := func(p PeerID, addrs ...string) string {
		return fmt.Sprintf(`{"peer":%q,"seen":"2100-01-01T00:00:00Z"}`, PeerAddr{ID: p, Addrs: addrs})
	}
	many := strings.Split(strings.Repeat("/x ", 40), " ")[:40]
	list := []string{entry(self, "/a"), entry(other), entry(other, "/"+strings.Repeat("x", 300)), entry(other, many...), entry(other, "/a")}
	got, err := decodeBook([]byte(`{"version":1,"peers":[`+strings.Join(list, ",")+`]}`), self, now)
	if err != nil || len(got) != 1 || got[0].Peer.Addrs[0] != "/a" || !got[0].Seen.Equal(now) {
		t.Errorf("got %+v, %v", got, err)
	}
	for n := range 2 * maxBookPeers {
		list = append(list, entry(id.PeerIDOf(numberedKey(n+10)), "/a"))
	}
	if got, err = decodeBook([]byte(`{"version":1,"peers":[`+strings.Join(list, ",")+`]}`), self, now); err != nil || len(got) != maxBookPeers {
		t.Errorf("%d peers, %v", len(got), err)
	}
}
