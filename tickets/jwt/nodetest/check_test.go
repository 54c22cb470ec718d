package nodetest

import (
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/tickets"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

// Among several rejected tickets, Check reports the ticket that was meant for the validator and expired most recently.
func TestCheckReportsClosestTicket(t *testing.T) {
	t.Parallel()
	a, stranger := randomAuthority(t, "EdDSA", jwt.Issuer("a"), jwt.Audience("ledger")), randomAuthority(t, "EdDSA")
	peer := id.PeerID{1}
	for range 20 { // An entry sorts its tickets by their random ids.
		entry := discovery.NewEntry(id.Of("network"), discovery.PeerAddr{ID: peer})
		for _, c := range []struct {
			by   authority
			peer id.PeerID
			life time.Duration
		}{{stranger, peer, time.Hour}, {a, id.PeerID{2}, time.Hour}, {a, peer, -time.Hour}, {a, peer, -72 * time.Hour}} {
			ticket, err := c.by.Issue(c.peer, c.life)
			if err == nil {
				entry, err = entry.WithTicket(ticket)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if _, err := tickets.Check(t.Context(), a, entry.Subject()); err == nil || !strings.Contains(err.Error(), "1h ago: the token has expired") {
			t.Fatalf("got %v", err)
		}
	}
}
