package nat

import (
	"io"
	"net"
	"slices"
	"testing"

	"github.com/mosaik-go/mosaik/internal/net/link"
)

// punchSide runs one side of an exchange.
type punchSide func(s io.ReadWriter, local []string) (punchPlan, error)

// exchangePunch runs both sides, and returns whether each has the role of the client.
func exchangePunch(dialer, acceptor punchSide) (dialerIsClient, acceptorIsClient bool) {
	a, b := net.Pipe()
	accepted := make(chan punchPlan)
	go func() {
		plan, _ := acceptor(b, nil)
		b.Close()
		accepted <- plan
	}()
	plan, _ := dialer(a, nil)
	a.Close()
	return plan.client, (<-accepted).client
}

// readPunch returns an acceptor that reads the given number of the dialer's two messages, and ignores their content.
func readPunch(messages int) punchSide {
	return func(s io.ReadWriter, _ []string) (punchPlan, error) {
		err := link.Receive(s, maxOfferBytes, new(offer))
		if err == nil && messages > 1 {
			link.Send(s, new(offer))
			err = link.Receive(s, maxOfferBytes, new(offer))
		}
		return punchPlan{}, err
	}
}

// The two sides have different roles, which alternate, even after attempts that only the dialer has counted.
func TestHolePunchRolesAlternate(t *testing.T) {
	t.Parallel()
	for _, read := range []int{1, 2} {
		var dialer, acceptor exchangeCount
		exchangePunch(dialer.propose, readPunch(read))
		var roles []bool
		for range 2 {
			a, b := exchangePunch(dialer.propose, acceptor.accept)
			roles = append(roles, a)
			if a == b {
				t.Errorf("after an attempt that stopped at message %d, both sides have client=%v", read, a)
			}
		}
		if roles[0] == roles[1] {
			t.Errorf("the roles do not alternate: %v", roles)
		}
	}
}

// In v0.3 the acceptor is the client of the first, third and fifth complete exchange, and no message has a role.
func TestHolePunchRolesMatchV03(t *testing.T) {
	t.Parallel()
	oldDialer := func(s io.ReadWriter, _ []string) (punchPlan, error) {
		link.Send(s, new(offer))
		link.Receive(s, maxOfferBytes, new(offer))
		return punchPlan{}, link.Send(s, new(offer))
	}
	var dialer, acceptor exchangeCount
	var asDialer, asAcceptor []bool
	for range 3 {
		exchangePunch(dialer.propose, readPunch(1)) // the acceptor is still busy with the previous attempt
		a, _ := exchangePunch(dialer.propose, readPunch(2))
		_, b := exchangePunch(oldDialer, acceptor.accept)
		asDialer, asAcceptor = append(asDialer, a), append(asAcceptor, b)
	}
	if !slices.Equal(asDialer, []bool{false, true, false}) || !slices.Equal(asAcceptor, []bool{true, false, true}) {
		t.Errorf("client as dialer: %v; as acceptor: %v", asDialer, asAcceptor)
	}
}
