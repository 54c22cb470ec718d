package overlay

import (
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

// attempts simulates a period in which no contact responds, and returns the times of all attempts.
func attempts(c *Contacts, from time.Time, length time.Duration, alone bool) (out []time.Time) {
	for now := from; now.Before(from.Add(length)); {
		due, next := c.Due(now, noneKnown, alone, 8)
		for _, a := range due {
			out = append(out, now)
			c.Done(a.ID, errDown, now)
		}
		if len(due) > 0 {
			continue
		}
		if next.IsZero() {
			return out
		}
		now = next
	}
	return out
}

func TestSilentPeersAreRetriedForDays(t *testing.T) {
	t.Parallel()
	for _, alone := range []bool{false, true} {
		longest := maxRememberedBackoff
		if alone {
			longest = maxRememberedBackoffAlone
		}
		c := newContacts()
		c.Remember(at(peer(1), "/a"), t0)
		tries := attempts(c, t0, 8*24*time.Hour, alone)
		if len(c.All()) != 0 {
			t.Errorf("alone %v: still remembered after %d attempts", alone, len(tries))
		}
		last := tries[len(tries)-1]
		if d := last.Sub(t0); d < week-longest || d > week+2*longest {
			t.Errorf("alone %v: the last attempt is after %v, want about a week", alone, d)
		}
		for i := 1; i < len(tries); i++ {
			if gap := tries[i].Sub(tries[i-1]); gap > longest*5/4 || i > 20 && gap < longest*3/4 {
				t.Fatalf("alone %v: %v between attempts %d and %d, want about %v in the end", alone, gap, i, i+1, longest)
			}
		}
	}
}

// A peer that was last seen long ago is still dialed, for example after this node was off for weeks.
func TestLongSilentPeersAreTried(t *testing.T) {
	t.Parallel()
	c := newContacts()
	c.Remember(at(peer(1), "/a"), t0.Add(-4*week))
	if got := len(attempts(c, t0, week, false)); got != minRememberedAttempts {
		t.Errorf("%d attempts, want %d", got, minRememberedAttempts)
	}
}

func TestRememberedContactsAreRemoved(t *testing.T) {
	t.Parallel()
	c := newContacts()
	for n := range 4 {
		c.Remember(at(peer(n), "/a"), t0)
	}
	c.Add(at(peer(2), "/b"), Dialed)
	c.Left(peer(0))
	c.Left(peer(2))
	c.Left(peer(9)) // unknown
	// both peers are back in the catalog
	c.Due(t0, func(p id.PeerID) bool { return p == peer(1) || p == peer(2) }, false, 0)
	if all := c.All(); len(all) != 2 || all[0].Addr.ID != peer(2) || all[1].Addr.ID != peer(3) {
		t.Errorf("contacts = %+v, want the Dialed contact and the silent peer", all)
	}
	if c.NumMissing() != 1 {
		t.Errorf("%d are missing, want 1", c.NumMissing())
	}

	c = NewContacts(id.PeerID{}, -1, c.rng)
	c.Remember(at(peer(1), "/a"), t0)
	if len(c.All()) != 0 {
		t.Error("a contact was remembered although remembering is disabled")
	}
}

func TestRememberedAreBounded(t *testing.T) {
	t.Parallel()
	c := newContacts()
	c.Add(at(peer(5000)), Found)
	c.SetMembers(id.Of("g"), []id.PeerAddr{at(peer(6000), "/m")})
	c.Remember(at(peer(6000), "/m"), t0)
	for n := range 1000 {
		c.Remember(at(peer(999-n), "/a"), t0)
	}
	all := c.All()
	if len(all) != MaxRemembered+1 {
		t.Fatalf("%d contacts, want %d", len(all), MaxRemembered+1)
	}
	for _, k := range all {
		if k.Origin == Remembered && !k.Member && k.Addr.ID.Compare(peer(MaxRemembered-1)) >= 0 {
			t.Errorf("%v was kept although it is far away", k.Addr.ID)
		}
	}
	// Remembered contacts do not starve other contacts, however many there are.
	due, _ := c.Due(t0, noneKnown, true, 8)
	if len(due) != maxRememberedDials+2 || due[0].ID != peer(5000) || due[1].ID != peer(6000) {
		t.Errorf("due = %v", due)
	}
}

func TestMembersAreRetriedIndefinitely(t *testing.T) {
	t.Parallel()
	one, two := id.Of("one"), id.Of("two")
	c := newContacts()
	c.SetMembers(one, []id.PeerAddr{at(peer(1), "/a"), at(peer(2), "/b")})
	c.SetMembers(two, []id.PeerAddr{at(peer(2))})
	c.Learn(at(peer(1), "/c"))
	c.Left(peer(1))
	all := c.All()
	if len(all) != 2 || !slices.Equal(all[0].Addr.Addrs, []string{"/c"}) || all[0].Reason() != "member" {
		t.Fatalf("contacts are %+v", all)
	}
	tries := attempts(c, t0, 30*24*time.Hour, false)
	for i := 2; i < len(tries); i++ {
		if gap := tries[i].Sub(tries[i-2]); gap > maxBackoff*5/2 {
			t.Fatalf("attempt %d after %v", i, gap)
		}
	}
	c.SetMembers(one, nil)
	if all := c.All(); len(all) != 1 || all[0].Addr.ID != peer(2) || !all[0].Member {
		t.Errorf("after clearing the first group: %+v", all)
	}
	c.Remember(at(peer(2), "/b"), t0) // the peer fell silent without departing
	c.SetMembers(two, nil)
	if all := c.All(); len(all) != 1 || all[0].Reason() != "remembered" {
		t.Errorf("after clearing the second group: %+v", all)
	}
}
