package nodetest

import (
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

// A validator without an audience admits no ticket for another service. The reason names the step that keeps a group's
// id, however long the audience is.
func TestTicketForAnotherAudience(t *testing.T) {
	t.Parallel()
	key := must(jwt.GenerateKey("EdDSA"))
	for _, audience := range []string{"metrics", "https://" + strings.Repeat("metrics.", 30) + "example"} {
		simulate(t, 2, func(t *testing.T, net *testnet.Sim) {
			plain := newAuthority(t, key, key)
			plain.addTicket(t, net.Node(0), time.Hour)
			newAuthority(t, key, key, jwt.Audience(audience)).addTicket(t, net.Node(1), time.Hour)

			must(functions.Serve(net.Node(0), "echo", echo, functions.RequireCallerTicket(plain)))
			set := must(collections.NewSet[int](net.Node(1), "set", collections.RequireTicket(plain)))
			time.Sleep(5 * time.Second)
			_, err := must(functions.NewCaller[int, int](net.Node(1), "echo")).Call(t.Context(), 1)
			if err == nil || !strings.Contains(err.Error(), "the validator has no audience") {
				t.Errorf("the call returned %v", err)
			}
			if s := set.Status(); s.Online || !strings.Contains(s.Reason, "pass the old validator to CreatedWith or --created-with-ticket") {
				t.Errorf("online: %v, reason: %s", s.Online, s.Reason)
			}
		})
	}
}
