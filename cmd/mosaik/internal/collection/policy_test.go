package collection

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/testnet"
)

func TestConcurrentPolicyChangesAreAllKept(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 2)
		net.DiscoverAll(t.Context())
		net.SetLinks(testnet.Link{Delay: 10 * time.Millisecond})
		_, err := jsoncollection.Queues.Replica(net.Node(0), "q", collections.Voter())
		if err != nil {
			t.Fatal(err)
		}
		conn, err := jsoncollection.Queues.Connect(net.Node(1), "q")
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		q, want := asQueue(handle{Conn: conn}), collections.JobPolicy{MaxAttempts: 7, MaxFailed: 8, FailedTTL: time.Hour}
		if err := q.When().Online(t.Context()); err != nil {
			t.Fatal(err)
		}
		var runs sync.WaitGroup
		for _, flag := range []string{"max-attempts", "max-failed", "failed-ttl"} {
			runs.Go(func() {
				change := PolicyChange{want, func(f string) bool { return f == flag }}
				if err := change.store(t.Context(), q); err != nil {
					t.Error(err)
				}
			})
		}
		runs.Wait()
		if p, err := q.Policy(t.Context()); p.MaxAttempts != 7 || p.MaxFailed != 8 || p.FailedTTL != time.Hour {
			t.Errorf("the policy is %+v, %v", p, err)
		}
	})
}
