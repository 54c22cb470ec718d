package collections

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
	"github.com/mosaik-go/mosaik/testnet"
)

// A member responds to requests for another kind of collection and to damaged requests, and keeps running.
func TestMemberSurvivesInvalidRequests(t *testing.T) {
	t.Parallel()
	grant := replica.NewCommand(0, replica.GrantOp("holder", time.Second, 0, true))
	grant.Turn = 1
	requests := []exchange{
		&describeExchange{withStatus: true}, &rowExchange{key: "k", index: 1}, &pageExchange{token: "some cursor", skip: 1, limit: 1},
		&watchExchange{from: 1}, &exportExchange{}, &recordedExchange{}, &turnExchange{}, &turnExchange{grant}, &jobsExchange{want: 1},
		&claimExchange{await: true}, &counterExchange{counter: blockingJobs}, &writeExchange{commands: []replica.Command{grant, {}}},
		&writeExchange{commands: []replica.Command{replica.NewCommand(0, replica.ClaimOp("worker", time.Second, 0))}},
		&writeExchange{commands: []replica.Command{replica.NewCommand(0, replica.Op{Act: replica.Push, Key: "k", To: "p"})}},
	}
	synctest.Test(t, func(t *testing.T) {
		net, rng := testnet.Simulated(t, 1), rand.New(rand.NewPCG(1, 2))
		for _, k := range []kind{kindMap, kindVec, kindQueue, kindKeyedLock} {
			o, _ := parseOptions("c", []Option{Bounded(1)})
			c, err := openMember(net.Node(0), k, &o, false, typePairOf[string, int]{}, nil)
			if err != nil || c.ensureDeclared(t.Context()) != nil {
				t.Fatal("cannot open the collection: ", err)
			}
			defer c.close()
			host := c.service.hostOf(c.group.ID())
			for _, x := range requests {
				valid := wirefmt.Append(nil, &requestMessage{x: x})
				for i := range 20 {
					body := slices.Clone(valid)
					if i > 0 {
						body[rng.IntN(len(body))] = byte(rng.IntN(40))
					}
					ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
					wirefmt.Append(nil, host.serve(ctx, body, func(wirefmt.Message) error { return nil }))
					cancel()
					if err := c.strong(t.Context()); err != nil {
						t.Fatalf("the %s has failed after the request %x: %v", k.name, body, err)
					}
				}
			}
		}
	})
}
