package overlay

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

// A source finds a peer at a new address while the attempt at the old address is in flight. The contact stays awaited
// until the new address has been tried.
func TestAwaitCoversNewAddress(t *testing.T) {
	t.Parallel()
	c := NewContacts(id.PeerID{1}, time.Hour, rand.New(rand.NewPCG(1, 2)))
	p, now, failed := id.PeerID{2}, time.Now(), errors.New("timeout")
	due := func() int {
		list, _ := c.Due(now, func(id.PeerID) bool { return false }, true, 1)
		return len(list)
	}
	c.Remember(id.PeerAddr{ID: p, Addrs: []string{"old"}}, now)
	due()
	c.Add(id.PeerAddr{ID: p, Addrs: []string{"new"}}, Found)
	c.EndBackoff(p)
	c.Await(p)
	c.Done(p, failed, now)
	if len(c.Awaited()) != 1 || due() != 1 {
		t.Fatal("the new address is not tried at once")
	}
	c.Done(p, failed, now)
	if len(c.Awaited()) != 0 || due() != 0 {
		t.Error("the contact is awaited or due after the new address has failed")
	}
}
