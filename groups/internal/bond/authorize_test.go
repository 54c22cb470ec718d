package bond

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport/simnet"
	"github.com/mosaik-go/mosaik/internal/testutil/tickettest"
	"github.com/mosaik-go/mosaik/tickets"
)

// issuer issues test tickets. Its validator panics on a ticket whose data is panicTicket.
type issuer struct{ tickettest.Issuer }

const panicTicket = "panic"

func (i issuer) Validate(ctx context.Context, data []byte, s tickets.Subject) (tickets.Expiration, error) {
	if string(data) == panicTicket {
		panic("validator")
	}
	return i.Issuer.Validate(ctx, data, s)
}

var testIssuer = issuer{tickettest.New("bond test")}

func needTicket(l *GroupConfig) { l.Validators = []tickets.Validator{testIssuer} }

// permit lists the node in the group with a ticket that expires after ttl.
func (n *testNode) permit(group id.ID, ttl time.Duration) {
	n.list(group, must(testIssuer.Issue(n.host.ID(), ttl)))
}

// ownRejection returns the reason that was last passed to OwnTicketChecked.
func ownRejection(s *testSink) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ownRejection
}

// Peers are bonded only while their tickets are accepted.
func TestTickets(t *testing.T) {
	inWorld(t, simnet.Options{}, func(t *testing.T, w *world) {
		n0, n1, n2, n3 := w.node(), w.node(), w.node(), w.node()
		g := id.Of("g")
		sinks := []*testSink{n0.join(g, needTicket), n1.join(g, needTicket), n2.join(g, needTicket), n3.join(g, needTicket)}
		n0.permit(g, time.Hour)
		n1.permit(g, time.Hour)
		n3.list(g, tickets.Ticket{Class: testIssuer.Class(), Data: []byte(panicTicket)})
		w.within(5*time.Second, "the two nodes with tickets are bonded", bonded(sinks[0], sinks[1]))
		time.Sleep(30 * time.Second)
		for i, s := range sinks {
			want := 1 - i/2
			if up, _, _, _ := s.count(); up != want {
				t.Errorf("node %d has %d bonds, want %d", i, up, want)
			}
		}
		var reasons []string
		for _, r := range n0.mesh.Rejections(g) {
			reasons = append(reasons, r.String())
			if r.Code != link.CodeGroupNotAllowed {
				t.Errorf("rejection: %v", r)
			}
		}
		if all := strings.Join(reasons, "; "); !strings.Contains(all, "no valid ticket") {
			t.Errorf("reasons: %s", all)
		}

		// A node may have been checked before it had a ticket, so only the latest verdict counts.
		if got := ownRejection(sinks[0]); got != "" {
			t.Errorf("a node with a valid ticket got the rejection %q", got)
		}
		if got := ownRejection(sinks[3]); !strings.Contains(got, "panicked") {
			t.Errorf("a node whose ticket causes a panic got the rejection %q", got)
		}

		// A ticket that is added later admits the node.
		n2.permit(g, time.Hour)
		w.within(5*time.Second, "the third node is bonded", bonded(sinks[0], sinks[1], sinks[2]))

		// Removing the ticket closes the bonds.
		n1.list(g)
		w.within(5*time.Second, "the second node is rejected and has the reason", func() bool {
			return strings.Contains(ownRejection(sinks[1]), "no valid ticket") && sinks[0].bond(n1) == nil && sinks[1].bond(n0) == nil && sinks[0].bond(n2) != nil
		})
	})
}

// An expired ticket closes the bond, and a timely renewal does not interrupt it.
//
// defects: 26
func TestTicketExpiry(t *testing.T) {
	inWorld(t, simnet.Options{}, func(t *testing.T, w *world) {
		n0, n1 := w.node(), w.node()
		g := id.Of("g")
		s0, s1 := n0.join(g, needTicket), n1.join(g, needTicket)
		n0.permit(g, time.Hour)
		n1.permit(g, time.Minute)
		w.within(5*time.Second, "bonded", bonded(s0, s1))
		time.Sleep(50 * time.Second)
		n1.permit(g, time.Minute)
		time.Sleep(30 * time.Second)
		if up, ups, downs, _ := s0.count(); up != 1 || ups != 1 || downs != 0 {
			t.Fatalf("renewed in time: %d bonds, %d ups, %d downs", up, ups, downs)
		}
		w.within(40*time.Second, "the bond closes when the ticket expires", func() bool { return s0.bond(n1) == nil })
		w.within(time.Second, "the ticket's owner is notified", func() bool { return strings.Contains(ownRejection(s1), "has expired") })
		n1.permit(g, time.Hour)
		w.within(5*time.Second, "a new ticket restores the bond", bonded(s0, s1))
		if got := ownRejection(s1); got != "" {
			t.Errorf("the ticket's owner still has the rejection %q", got)
		}
	})
}
