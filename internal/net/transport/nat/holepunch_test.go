package nat

import (
	"io"
	"net"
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

// The two sides have different roles, which alternate, even after attempts that the acceptor has not completed.
func TestHolePunchRolesAlternate(t *testing.T) {
	t.Parallel()
	for _, read := range []int{1, 2} {
		var dialer HolePuncher
		exchangePunch(dialer.propose, readPunch(read))
		var roles []bool
		for range 2 {
			a, b := exchangePunch(dialer.propose, acceptPunch)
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
