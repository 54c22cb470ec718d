package overlay

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

var errDown = errors.New("down")

func noneKnown(id.PeerID) bool { return false }

func at(p id.PeerID, addrs ...string) id.PeerAddr { return id.PeerAddr{ID: p, Addrs: addrs} }

const week = 7 * 24 * time.Hour

func newContacts() *Contacts { return NewContacts(id.PeerID{}, week, rand.New(rand.NewPCG(1, 1))) }

// due returns the contacts that are due on a node without neighbors.
func due(c *Contacts, now time.Time) []id.PeerAddr {
	out, _ := c.Due(now, noneKnown, true, 100)
	return out
}

func TestContactsAreTriedInOrder(t *testing.T) {
	t.Parallel()
	c := newContacts()
	c.Add(at(peer(2), "/b"), Bootstrap)
	c.Add(at(peer(1), "/a"), Dialed)
	c.Add(at(peer(3), "/c"), Found)
	got, _ := c.Due(t0, noneKnown, true, 2)
	if len(got) != 2 || got[0].ID != peer(2) || got[1].ID != peer(1) {
		t.Fatalf("due %v, want the first two", got)
	}
	if more, _ := c.Due(t0, noneKnown, true, 2); len(more) != 0 {
		t.Errorf("%v are due beyond the limit", more)
	}
	c.Done(peer(2), nil, t0)
	if more, _ := c.Due(t0, noneKnown, true, 2); len(more) != 1 || more[0].ID != peer(3) {
		t.Errorf("due %v, want the third", more)
	}
}

func TestKnownContactsAreNotDialed(t *testing.T) {
	t.Parallel()
	c := newContacts()
	c.Add(at(peer(1)), Bootstrap)
	known := true
	ask := func(now time.Time) []id.PeerAddr {
		out, _ := c.Due(now, func(id.PeerID) bool { return known }, false, 8)
		return out
	}
	if got := ask(t0); len(got) != 0 {
		t.Errorf("due %v", got)
	}
	known = false
	if got := ask(t0); len(got) != 1 {
		t.Errorf("a contact that fell out of the catalog is not tried again")
	}
}

// defects: 57
func TestContactRetries(t *testing.T) {
	t.Parallel()
	c := newContacts()
	c.Add(at(peer(1), "/a"), Bootstrap)
	now := t0
	for n := range 40 {
		if got := due(c, now); len(got) != 1 {
			t.Fatalf("attempt %d: due %v", n, got)
		}
		c.Done(peer(1), errDown, now)
		if got := due(c, now); len(got) != 0 {
			t.Fatalf("attempt %d: tried again at once", n)
		}
		_, next := c.Due(now, noneKnown, true, 8)
		if delay := next.Sub(now); delay <= 0 || delay > maxBackoff*5/4 {
			t.Fatalf("attempt %d: the next is in %v", n, delay)
		}
		now = next
	}
	if all := c.All(); len(all) != 1 || all[0].Retry.Fails != 40 || !errors.Is(all[0].Err, errDown) {
		t.Errorf("contacts = %+v, want the bootstrap contact with 40 failures", all)
	}
	// A node with neighbors retries less often. Bootstrap contacts are an exception, because no other node may lead to
	// them.
	if _, next := c.Due(now.Add(-time.Millisecond), noneKnown, false, 8); next.Sub(now) > maxBackoff*5/4 {
		t.Errorf("with neighbors, the next attempt is in %v", next.Sub(now))
	}
	c.Add(at(peer(2), "/a"), Dialed)
	c.Done(peer(2), errDown, now)
	if k, _ := c.Get(peer(2)); k.Next(false).Sub(now) < connectedRetryDelay {
		t.Errorf("with neighbors, the next attempt to reach a Dialed contact is in %v", k.Next(false).Sub(now))
	}
	// A new address or ResetBackoff makes the contact due immediately.
	c.Done(peer(1), errDown, now)
	c.Add(at(peer(1), "/b"), Found)
	if got := due(c, now); len(got) != 1 || !slices.Equal(got[0].Addrs, []string{"/a", "/b"}) {
		t.Errorf("with a new address: due %v", got)
	}
	c.Done(peer(1), errDown, now)
	c.Add(at(peer(1), "/b"), Found)
	if got := due(c, now); len(got) != 0 {
		t.Errorf("with nothing new: due %v", got)
	}
	c.ResetBackoff(peer(1))
	if got := due(c, now); len(got) != 1 {
		t.Errorf("after ResetBackoff: due %v", got)
	}
}

func TestFoundContactsAreDropped(t *testing.T) {
	t.Parallel()
	c := newContacts()
	c.Add(at(peer(1)), Found)
	c.Add(at(peer(2)), Dialed)
	for n := range maxFoundFailures {
		now := t0.Add(time.Duration(n) * time.Hour)
		if got := due(c, now); len(got) != 2 {
			t.Fatalf("attempt %d: due %v", n, got)
		}
		c.Done(peer(1), errDown, now)
		c.Done(peer(2), errDown, now)
	}
	if all := c.All(); len(all) != 1 || all[0].Addr.ID != peer(2) {
		t.Errorf("contacts = %+v, want only the Dialed contact", all)
	}
	c.Done(peer(1), nil, t0) // a late result for a dropped contact is ignored
}

func TestContactsAreBounded(t *testing.T) {
	t.Parallel()
	c := newContacts()
	c.Add(at(peer(0)), Bootstrap)
	c.Add(at(peer(1)), Dialed)
	c.Add(at(peer(2)), Found)
	due(c, t0) // contacts that are being dialed are not evicted
	for n := 3; n < 1000; n++ {
		c.Add(at(peer(n)), Found)
	}
	all := c.All()
	if len(all) != MaxContacts+1 {
		t.Fatalf("%d contacts, want %d and a bootstrap contact", len(all), MaxContacts)
	}
	for n := range 3 {
		if all[n].Addr.ID != peer(n) {
			t.Errorf("contact %d was evicted while it was being dialed", n)
		}
	}
	if last := all[len(all)-1].Addr.ID; last != peer(999) {
		t.Errorf("the newest is %v", last)
	}
	for n := 2000; n < 2600; n++ {
		c.Add(at(peer(n)), Bootstrap) // bootstrap contacts are never evicted
	}
	if got := len(c.All()); got != MaxContacts+601 {
		t.Errorf("%d contacts after 600 more bootstrap contacts", got)
	}
	for n := range 50 {
		c.Add(at(peer(0), "/"+peer(n).String()), Found)
	}
	if got := len(c.All()[0].Addr.Addrs); got != maxAddrs {
		t.Errorf("%d addresses of one contact, want %d", got, maxAddrs)
	}
}

// Bootstrap contacts do not count toward MaxContacts.
func TestBootstrapContactsLeaveRoom(t *testing.T) {
	t.Parallel()
	c := newContacts()
	for n := range MaxContacts + 10 {
		c.Add(at(peer(n)), Bootstrap)
	}
	c.Add(at(peer(1000)), Dialed)
	if all := c.All(); len(all) != MaxContacts+11 {
		t.Errorf("%d contacts, want %d bootstrap contacts and the Dialed contact", len(all), MaxContacts+10)
	}
}

func TestStartAttemptSuppressesDials(t *testing.T) {
	t.Parallel()
	c := newContacts()
	c.Add(at(peer(1)), Dialed)
	c.StartAttempt(peer(1))
	c.StartAttempt(peer(2)) // unknown
	if got := due(c, t0); len(got) != 0 {
		t.Errorf("due %v, though an attempt is in flight", got)
	}
	c.Done(peer(1), errDown, t0)
	if got := due(c, t0.Add(time.Hour)); len(got) != 1 {
		t.Error("not tried again after a failure")
	}
}

func TestOriginNames(t *testing.T) {
	t.Parallel()
	for o, want := range map[Origin]string{Found: "found", Remembered: "remembered", Dialed: "dialled", Bootstrap: "bootstrap"} {
		if o.String() != want {
			t.Errorf("%d is called %q, want %q", o, o, want)
		}
	}
	c := newContacts()
	c.Add(at(peer(1)), Bootstrap)
	c.Add(at(peer(1)), Found)
	if got := c.All()[0].Origin; got != Bootstrap {
		t.Errorf("a bootstrap contact that was also found has origin %v", got)
	}
}
