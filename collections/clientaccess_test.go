package collections_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tickettest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/tickets"
)

// checkDenied checks that a client can neither read nor write, and that the errors contain a reason.
func checkDenied(t *testing.T, c *counterClient, reason string) {
	t.Helper()
	_, _, readErr := c.Get(collections.WithStaleReads(t.Context()), "k")
	_, writeErr := c.Put(t.Context(), "k", 99)
	for _, err := range []error{readErr, writeErr} {
		checkIs(t, err, collections.ErrAccessDenied, collections.ErrNotApplied)
		if err != nil && !strings.Contains(err.Error(), reason) {
			t.Errorf("the error %q does not contain %q", err, reason)
		}
	}
}

func newCounterClient(t *testing.T, node *mosaik.Network, opts ...collections.Option) *counterClient {
	c := must(collections.NewMapClient[string, int](node, "m", opts...))
	t.Cleanup(func() { c.Close() })
	return c
}

func TestClientSecrets(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	localAndRemote(t, func(t *testing.T, member, client *mosaik.Network) {
		created := collections.CreatedWith(collections.WithSecret("first"))
		m := openCounters(t, member, created, collections.WithChangingSecret("second", "third"))
		for i, secret := range []string{"second", "third"} {
			mustWrite[int](t)(connectCounters(t, client, created, collections.WithSecret(secret)).Put(t.Context(), "k", i))
		}
		checkDenied(t, newCounterClient(t, client, collections.WithSecret("first")), "another secret")
		checkDenied(t, newCounterClient(t, client, collections.WithSecret("third")), "another secret")
		checkDenied(t, newCounterClient(t, client), "another secret")
		checkEntries(t, m.All(), map[string]int{"k": 1})
	})
}

// revocable is a validator that rejects all tickets of the peer in revoked.
type revocable struct {
	tickets.Validator
	revoked atomic.Pointer[mosaik.PeerID]
}

func (r *revocable) Validate(ctx context.Context, data []byte, peer tickets.Subject) (tickets.Expiration, error) {
	if p := r.revoked.Load(); p != nil && *p == peer.Peer {
		return tickets.Expiration{}, errors.New("the ticket is revoked")
	}
	return r.Validator.Validate(ctx, data, peer)
}

func (r *revocable) Revision() uint64 {
	if r.revoked.Load() == nil {
		return 0
	}
	return 1
}

func TestClientTickets(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		ctx, member, client := t.Context(), net.Node(0), net.Node(1)
		issuer := tickettest.New("clients")
		atMember, atClient := &revocable{Validator: issuer.Validator}, &revocable{Validator: issuer.Validator}
		issuer.Give(t, time.Hour, member)
		m := openCounters(t, member, collections.RequireTicket(atMember))
		c := newCounterClient(t, client, collections.RequireTicket(atClient))
		checkDenied(t, c, "does not accept this node's ticket")
		reconnect := func() { net.WaitFor("the client is online", func() bool { return c.Connection().Online }) }

		issuer.Give(t, 20*time.Second, client)
		reconnect()
		from := mustWrite[int](t)(c.Put(ctx, "k", 1)).Version
		var watched atomic.Int32
		startGoroutine(t, func(ctx context.Context) {
			for range c.Watch(ctx, from) {
				watched.Add(1)
			}
		})
		time.Sleep(21 * time.Second)
		mustWrite[int](t)(m.Put(ctx, "k", 2))
		checkDenied(t, c, "expired")
		expect(t, "0")(watched.Load())

		issuer.Give(t, time.Hour, client)
		net.WaitFor("the watch continues", func() bool { return watched.Load() == 1 })
		atMember.revoked.Store(new(client.ID()))
		time.Sleep(time.Second)
		checkDenied(t, c, "this node's ticket: ")
		atMember.revoked.Store(nil)
		reconnect()
		atClient.revoked.Store(new(member.ID()))
		time.Sleep(time.Second)
		checkDenied(t, c, "the member's ticket: ")
		checkEntries(t, m.All(), map[string]int{"k": 2})
	})
}
