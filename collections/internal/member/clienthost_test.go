package member

import (
	"context"
	"encoding/json"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/testnet"
)

// A member responds to requests for another kind of collection and to damaged requests, and keeps running.
func TestMemberSurvivesInvalidRequests(t *testing.T) {
	t.Parallel()
	grant := replica.NewCommand(0, replica.GrantOp("holder", time.Second, 0, true))
	grant.Turn = 1
	requests := []exchange.Exchange{
		&exchange.Describe{WithStatus: true}, &exchange.ReadRow{Key: "k", Index: 1}, &exchange.ReadPage{Token: "some cursor", Skip: 1, Limit: 1},
		&exchange.Watch{From: 1}, &exchange.Export{}, &exchange.ReadRecorded{}, &exchange.AwaitTurn{}, &exchange.AwaitTurn{Command: grant}, &exchange.AwaitJobs{Want: 1},
		&exchange.ReadClaim{Await: true}, &exchange.ReadCounter{Counter: exchange.BlockingJobs}, &exchange.Write{Commands: []replica.Command{grant, {}}},
		&exchange.Write{Commands: []replica.Command{replica.NewCommand(0, replica.ClaimOp("worker", time.Second, 0))}},
		&exchange.Write{Commands: []replica.Command{replica.NewCommand(0, replica.Op{Act: replica.Push, Key: "k", To: "p"})}},
	}
	synctest.Test(t, func(t *testing.T) {
		net, rng := testnet.Simulated(t, 1), rand.New(rand.NewPCG(1, 2))
		for _, k := range []engine.Kind{engine.KindMap, engine.KindVec, engine.KindQueue, engine.KindKeyedLock} {
			c := openDeclared(t, net.Node(0), k, 1)
			defer c.Close()
			host := c.service.hostOf(c.group.ID())
			for _, x := range requests {
				valid := wirefmt.Append(nil, &exchange.RequestMessage{X: x})
				for i := range 20 {
					body := slices.Clone(valid)
					if i > 0 {
						body[rng.IntN(len(body))] = byte(rng.IntN(40))
					}
					ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
					wirefmt.Append(nil, host.serve(ctx, body, func(wirefmt.Message) error { return nil }))
					cancel()
					if err := c.Strong(t.Context()); err != nil {
						t.Fatalf("the %s has failed after the request %x: %v", k.Name, body, err)
					}
				}
			}
		}
	})
}

// openDeclared opens a member with string keys and int values, and declares these types. A capacity of zero means no limit.
func openDeclared(t *testing.T, net *mosaik.Network, k engine.Kind, capacity uint64) *member {
	t.Helper()
	o := engine.Config{Name: "c", RawName: "c", Key: groups.OpenKey("collection c"), Capacity: capacity}
	m, err := Open(net, k, &o, false, coding.PairOf[string, int, json.Number]{}, nil)
	if err == nil {
		err = m.Base().EnsureDeclared(t.Context())
	}
	if err != nil {
		t.Fatal("cannot open the collection: ", err)
	}
	return m.(*member)
}
