package overloadtest

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
)

// strandedClient is a client whose member cannot reach the other members. That member keeps the writes that it receives, and
// proposes them when the network heals.
type strandedClient struct {
	*lab
	m    *collections.MapClient[int, []byte]
	node id.PeerID
}

func strandClient(l *lab) strandedClient {
	serve(l, "m", collections.NewMap[int, []byte])
	n := l.add()
	c := strandedClient{l, must(collections.NewMapClient[int, []byte](n, "m")), n.ID()}
	must(0, c.put(-1)(l.ctx))
	member := c.m.Connection().Member
	for _, s := range l.servers {
		if s.ID() != member {
			l.Block(member, s.ID())
			l.Block(s.ID(), member)
		}
	}
	return c
}

// put returns a write that is too large for a batch, because a batch is repeated even if its callers have given up.
func (c strandedClient) put(key int) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := c.m.Put(ctx, key, make([]byte, 5<<10))
		return err
	}
}

// expectFenced makes one successful write, and checks that no abandoned write takes effect after it.
func (c strandedClient) expectFenced(t *testing.T) {
	t.Helper()
	if err := c.put(-1)(c.ctx); err != nil {
		t.Fatalf("the write after the fences returned %v", err)
	}
	before := must(c.m.Len(c.ctx))
	c.Heal()
	time.Sleep(20 * time.Second)
	if late := must(c.m.Len(c.ctx)) - before; late != 0 {
		t.Errorf("%d abandoned writes were applied after a later write", late)
	}
}

// A failed fence round fails the write that started it. Another write that has waited for the round fences the same slots again.
func TestFailedFenceRoundIsRepeated(t *testing.T) {
	simulate(t, "", func(t *testing.T, l *lab) {
		c := strandClient(l)
		if _, err := l.timed(100*ms, c.put(0)); !errors.Is(err, groups.ErrOutcomeUnknown) {
			t.Fatalf("the first write returned %v, want ErrOutcomeUnknown", err)
		}
		l.Isolate(c.node)
		l.tasks.Go(func() {
			defer l.Rejoin(c.node)
			_, err := l.timed(time.Minute, c.put(1))
			if !errors.Is(err, groups.ErrNotApplied) || !errors.Is(err, groups.ErrOffline) || errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("the write that started the round returned %v, want ErrNotApplied and ErrOffline before its deadline", err)
			}
		})
		time.Sleep(ms) // the next write finds the round in progress
		c.expectFenced(t)
	})
}

// A write also waits for the fences of the slots that the 64 rounds in progress do not include.
func TestMoreAbandonedWritesThanFenceRounds(t *testing.T) {
	simulate(t, "", func(t *testing.T, l *lab) {
		const writes, step = 66, 2 * ms
		c := strandClient(l)
		for i := range writes {
			l.tasks.Go(func() {
				if _, err := l.timed(time.Duration(i+1)*step, c.put(i)); !errors.Is(err, groups.ErrOutcomeUnknown) {
					t.Errorf("write %d returned %v, want ErrOutcomeUnknown", i, err)
				}
				// This write starts a round for the one abandoned slot, unless the limit is reached.
				if _, err := l.timed(step/2, c.put(i)); !errors.Is(err, groups.ErrNotApplied) {
					t.Errorf("the write after write %d returned %v, want ErrNotApplied", i, err)
				}
			})
		}
		l.tasks.Wait()
		c.expectFenced(t)
	})
}

// A write waits for the fences of many abandoned writes concurrently, so it takes two latencies.
func TestFencesCostOneLatency(t *testing.T) {
	simulate(t, "", func(t *testing.T, l *lab) {
		s := openNarrowClient(l, 1) // its writes are too large to wait for a batch
		s.settle(l, 200*ms)
		put := s.calls[0]
		latency := must(l.timed(time.Minute, put))
		var hasty sync.WaitGroup
		for i := range 20 {
			hasty.Go(func() {
				l.timed(time.Duration(i+1)*2*ms, put)
				l.timed(ms, put) // starts a round for the abandoned slot
			})
		}
		hasty.Wait()
		if took := must(l.timed(time.Minute, put)); took > latency*5/2 {
			t.Errorf("the write took %v, and the latency is %v", took, latency)
		}
	})
}
