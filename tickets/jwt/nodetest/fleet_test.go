package nodetest

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

// The tickets of many peers are renewed and expire at random times. No peer is disconnected while it has a valid
// ticket, and no peer stays connected for more than a second without a valid ticket.
func TestRandomRenewals(t *testing.T) {
	t.Parallel()
	peers := tier.Pick(8, 8, 100)
	simulate(t, peers+1, func(t *testing.T, net *testnet.Sim) {
		a := randomAuthority(t, "EdDSA")
		random := rand.New(rand.NewPCG(net.Seed(), 0))
		out, err := streams.Produce[string](net.Node(0), streams.RequireTicket(a))
		if err != nil {
			t.Fatal(err)
		}
		type peer struct {
			carries []id.ID
			expires time.Time // expiry of the latest ticket
			next    time.Time // time of the next renewal
			was     bool      // whether it was connected with a valid ticket at the last check
			cut     int
		}
		all := make([]peer, peers+1)
		now := time.Now()
		for i := 1; i <= peers; i++ {
			if _, err := streams.Consume[string](net.Node(i)); err != nil {
				t.Fatal(err)
			}
			all[i].next = now.Add(time.Duration(random.Int64N(int64(5 * time.Second))))
		}
		for end := now.Add(time.Minute); now.Before(end); now = time.Now() {
			consumers := make(map[id.PeerID]bool)
			for _, c := range out.Consumers() {
				consumers[c.Consumer()] = c.IsConnected()
			}
			for i := 1; i <= peers; i++ {
				p, connected := &all[i], consumers[net.Node(i).ID()]
				valid := now.Before(p.expires)
				if p.was && valid && !connected {
					t.Errorf("node %d is disconnected, and its ticket is valid for %v", i, p.expires.Sub(now))
				}
				if connected && now.Sub(p.expires) > time.Second {
					t.Errorf("node %d is connected, and its ticket expired %v ago", i, now.Sub(p.expires))
				}
				if p.was && !valid {
					p.cut++
				}
				p.was = connected && valid
				if now.Before(p.next) {
					continue
				}
				life := 3*time.Second + time.Duration(random.Int64N(int64(7*time.Second)))
				ticket, err := a.Issue(net.Node(i).ID(), life, jwt.IssuedAt(now))
				if err == nil {
					err = net.Node(i).Discovery().AddTicket(ticket)
				}
				p.carries = append(p.carries, ticket.ID())
				if err == nil && len(p.carries) > 2 {
					err = net.Node(i).Discovery().RemoveTicket(p.carries[0])
					p.carries = p.carries[1:]
				}
				if err != nil {
					t.Fatal(err)
				}
				token, err := jwt.Read(ticket)
				if err != nil {
					t.Fatal(err)
				}
				if token.Expires.After(p.expires) {
					p.expires = token.Expires
				}
				// One renewal in four comes too late.
				p.next = p.expires.Add(-time.Second - time.Duration(random.Int64N(int64(time.Second))))
				if random.IntN(4) == 0 {
					p.next = p.expires.Add(time.Duration(random.Int64N(int64(4 * time.Second))))
				}
			}
			time.Sleep(50 * time.Millisecond)
		}
		expiries := 0
		for _, p := range all {
			expiries += p.cut
		}
		if late := slices.IndexFunc(all[1:], func(p peer) bool { return len(p.carries) == 0 }); late >= 0 || expiries < peers {
			t.Errorf("%d expiries; node %d never had a ticket", expiries, late+1)
		}
	})
}
