package p2p

import (
	"io"
	"net"
	"slices"
	"testing"

	"github.com/mosaik-go/mosaik/internal/link"
)

// punchSide runs one side of an exchange.
type punchSide func(s io.ReadWriter, own []string) (punchPlan, error)

// exchangePunch runs both sides, and returns whether each has the role of the client.
func exchangePunch(dialler, acceptor punchSide) (diallerIsClient, acceptorIsClient bool) {
	a, b := net.Pipe()
	accepted := make(chan punchPlan)
	go func() {
		plan, _ := acceptor(b, nil)
		b.Close()
		accepted <- plan
	}()
	plan, _ := dialler(a, nil)
	a.Close()
	return plan.client, (<-accepted).client
}

// readPunch is an acceptor that reads so many of the dialler's two messages, and ignores their content.
func readPunch(messages int) punchSide {
	return func(s io.ReadWriter, _ []string) (punchPlan, error) {
		err := link.Receive(s, offerBytes, new(offer))
		if err == nil && messages > 1 {
			link.Send(s, new(offer))
			err = link.Receive(s, offerBytes, new(offer))
		}
		return punchPlan{}, err
	}
}

// The two sides have different roles, which alternate, even after attempts that only the dialler has counted.
func TestPunchRoles(t *testing.T) {
	t.Parallel()
	for _, read := range []int{1, 2} {
		var dialler, acceptor punchCount
		exchangePunch(dialler.propose, readPunch(read))
		var roles []bool
		for range 2 {
			a, b := exchangePunch(dialler.propose, acceptor.accept)
			if roles = append(roles, a); a == b {
				t.Errorf("after an attempt that ended with message %d, both sides have client=%v", read, a)
			}
		}
		if roles[0] == roles[1] {
			t.Errorf("the roles do not alternate: %v", roles)
		}
	}
}

// In v0.3 the acceptor is the client of the first, third and fifth complete exchange, and no message has a role.
func TestPunchRolesWithV03(t *testing.T) {
	t.Parallel()
	oldDialler := func(s io.ReadWriter, _ []string) (punchPlan, error) {
		link.Send(s, new(offer))
		link.Receive(s, offerBytes, new(offer))
		return punchPlan{}, link.Send(s, new(offer))
	}
	var dialler, acceptor punchCount
	var asDialler, asAcceptor []bool
	for range 3 {
		exchangePunch(dialler.propose, readPunch(1)) // the acceptor is still busy with the previous attempt
		a, _ := exchangePunch(dialler.propose, readPunch(2))
		_, b := exchangePunch(oldDialler, acceptor.accept)
		asDialler, asAcceptor = append(asDialler, a), append(asAcceptor, b)
	}
	if !slices.Equal(asDialler, []bool{false, true, false}) || !slices.Equal(asAcceptor, []bool{true, false, true}) {
		t.Errorf("client as dialler: %v; as acceptor: %v", asDialler, asAcceptor)
	}
}
