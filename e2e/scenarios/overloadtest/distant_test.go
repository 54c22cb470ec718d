package overloadtest

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// addDistant starts a node for a client, sets the round trip between all nodes, and waits until they have measured it.
func (l *lab) addDistant(rtt time.Duration) *mosaik.Network {
	n := l.add()
	for _, o := range l.running {
		l.move(o, rtt)
	}
	time.Sleep(time.Minute)
	return n
}

// warmUp makes single calls, and returns the latency of the last.
func warmUp(l *lab, call func(context.Context) error) (latency time.Duration) {
	for range 5 {
		latency = must(l.timed(time.Minute, call))
		time.Sleep(time.Second)
	}
	return latency
}

// distantPut returns a client's write of a value with a size, in a network with a round trip.
func distantPut(l *lab, rtt time.Duration, size int) func(context.Context) error {
	serve(l, "m", collections.NewMap[string, []byte])
	m, value := must(collections.NewMapClient[string, []byte](l.addDistant(rtt), "m")), make([]byte, size)
	return func(ctx context.Context) error {
		_, err := m.Put(ctx, "k", value)
		return err
	}
}

// A distant client writes steadily, and for ten seconds some further writes are abandoned. The other writes then wait for fences and
// start in bursts. They have time for the fence and for their own latency, but not for another batch as well.
func TestAbandonedWritesOfDistantClient(t *testing.T) {
	tier.Need(t, tier.CI, "makes 30,000 calls")
	simulate(t, "", func(t *testing.T, l *lab) {
		const rate = 1000
		calls := []func(context.Context) error{distantPut(l, 400*ms, 8)}
		latency := warmUp(l, calls[0])
		timeout := 3 * latency
		offerCalls(l, calls, rate, timeout, 2*timeout)
		l.tasks.Go(func() { offerCalls(l, calls, 50, latency/2, 10*time.Second) })
		during := offerCalls(l, calls, rate, timeout, 10*time.Second)
		after := offerCalls(l, calls, rate, timeout, 3*timeout)
		l.tasks.Wait()
		t.Logf("latency %v: %v; afterward %v", latency, during, after)
		for _, c := range []*tally{during, after} {
			if c.rejected.Load()+c.other.Load() > c.succeeded.Load()/100 {
				t.Error("want 99% of the writes served")
			}
		}
	})
}

// Only distance raises the number of writes in flight, and only on a link that can carry them.
func TestWritesInFlight(t *testing.T) {
	tier.Need(t, tier.CI, "makes 50,000 calls")
	for _, c := range []struct {
		rtt                   time.Duration
		size, bandwidth, want int
	}{
		{2 * ms, 8, 0, 1024},
		{200 * ms, 8, 0, 2048},
		{800 * ms, 8, 0, 4096},
		{400 * ms, 500, 100_000, 1024},
	} {
		simulate(t, fmt.Sprint(c.rtt, c.size, c.bandwidth), func(t *testing.T, l *lab) {
			put := distantPut(l, c.rtt, c.size)
			link, client := l.link, l.running[len(l.running)-1]
			link.Bandwidth = c.bandwidth
			for _, server := range l.servers {
				l.SetLink(client.ID(), server.ID(), link)
			}
			l.setSync(200 * ms)
			ctx, cancel := context.WithCancel(l.ctx)
			defer cancel()
			time.AfterFunc(8*warmUp(l, put), cancel)
			var sent atomic.Int64
			for range 4500 {
				l.tasks.Go(func() {
					var err error
					for err == nil {
						err = put(ctx)
					}
					if errors.Is(err, groups.ErrOutcomeUnknown) {
						sent.Add(1)
					}
				})
			}
			l.tasks.Wait()
			// Some writes may still wait for a batch or for the link.
			if got := int(sent.Load()); got < c.want*3/4 || got > c.want*21/20 {
				t.Errorf("%d writes were in flight, want about %d", got, c.want)
			}
		})
	}
}

// The last batch of a burst is not full, but does not wait for the responses to the other batches.
func TestBurstOfDistantClientTakesOneLatency(t *testing.T) {
	simulate(t, "", func(t *testing.T, l *lab) {
		put := distantPut(l, 400*ms, 8)
		latency := warmUp(l, put)
		start := time.Now()
		for range 20 {
			l.tasks.Go(func() { must(0, put(l.ctx)) })
			time.Sleep(ms)
		}
		l.tasks.Wait()
		if took := time.Since(start); took > latency*7/4 {
			t.Errorf("the burst took %v, and the latency is %v", took, latency)
		}
	})
}
