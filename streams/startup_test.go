package streams_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

// startReader consumes integers in the background. The returned function waits for a minute, and then checks the number
// of items and the gaps, whose producer it ignores.
func startReader(t *testing.T, net *mosaik.Network, opts ...streams.Option) func(items int, gaps ...streams.Gap) {
	var received []int
	var reported []streams.Gap
	c := consume[int](t, net, append(opts, streams.OnGap(func(g streams.Gap) {
		g.Producer = streams.PeerID{}
		reported = append(reported, g)
	}))...)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		received = slices.Collect(c.All(ctx))
	}()
	return func(items int, gaps ...streams.Gap) {
		t.Helper()
		time.Sleep(time.Minute)
		cancel()
		<-done
		if len(received) != items || !slices.IsSorted(received) || !slices.Equal(reported, gaps) {
			t.Errorf("received %d items and the gaps %v, want %d in order and %v", len(received), reported, items, gaps)
		}
	}
}

func sendSequence(t *testing.T, p *streams.Producer[int], n int) {
	t.Helper()
	for i := range n {
		send(t, p, i)
	}
}

func closesWithin(t *testing.T, limit time.Duration, closeFunc func() error) {
	t.Helper()
	began := time.Now()
	err := closeFunc()
	if took := time.Since(began); err != nil || took > limit {
		t.Errorf("Close returned %v after %v, want nil within %v", err, took, limit)
	}
}

func TestStartupReachesRunningConsumers(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	for _, delay := range []time.Duration{10 * time.Millisecond, 400 * time.Millisecond} {
		for _, buffer := range []int{1 << 10, 1 << 20} {
			for _, closes := range []string{"nothing", "producer", "network"} {
				t.Run(fmt.Sprint(delay, "/", buffer, "/", closes), func(t *testing.T) {
					simulate(t, nodes(3), func(t *testing.T, net *testnet.Sim) {
						net.SetLink(0, 2, testnet.Link{Delay: delay})
						local, near, far := startReader(t, net.Node(0)), startReader(t, net.Node(1)), startReader(t, net.Node(2))
						odd := startReader(t, net.Node(2), streams.Keys("1"))
						time.Sleep(time.Minute)
						p := produce[int](t, net.Node(0), streams.BufferSize(100), streams.BufferBytes(buffer),
							streams.WithKey(func(i int) string { return fmt.Sprint(i % 2) }))
						sendSequence(t, p, 300)
						switch closes {
						case "producer":
							closesWithin(t, 20*delay, p.Close)
						case "network":
							net.Close(0)
						}
						local(300)
						near(300)
						far(300)
						odd(150)
					})
				})
			}
		}
	}
}

func TestStartupOnNewNode(t *testing.T) {
	simulate(t, nodes(1), func(t *testing.T, net *testnet.Sim) {
		c, err := streams.ConsumeJSON(net.Node(0), "numbers")
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		net.Add()
		p := produce[int](t, net.Node(1), streams.Named("numbers"), streams.OnlineWhen(streams.AtLeast(0)))
		sendSequence(t, p, 10)
		time.AfterFunc(500*time.Millisecond, func() { net.DiscoverAll(t.Context()) })
		closesWithin(t, 2*time.Second, p.Close)
		time.Sleep(time.Second)
		if got := drain(t, c); len(got) != 10 {
			t.Errorf("received %s, want 10 items", got)
		}
	})
}

func TestStartupSkipsLaterConsumers(t *testing.T) {
	simulate(t, nodes(3), func(t *testing.T, net *testnet.Sim) {
		early := startReader(t, net.Node(1))
		p := produce[int](t, net.Node(0))
		sendSequence(t, p, 10)
		time.Sleep(time.Microsecond)
		local, remote := startReader(t, net.Node(0)), startReader(t, net.Node(2))
		net.Add()
		stranger := startReader(t, net.Node(3))
		net.DiscoverAll(t.Context())
		early(10)
		local(0)
		remote(0)
		stranger(0)
		net.Partition([]int{2})
		closesWithin(t, 0, p.Close)
	})
}

func TestStartupSkipsExcludedConsumers(t *testing.T) {
	simulate(t, nodes(3), func(t *testing.T, net *testnet.Sim) {
		name := streams.Named("numbers")
		first := consume[int](t, net.Node(0), name)
		spare := startReader(t, net.Node(1), name)
		consume[msg](t, net.Node(2), name)
		consume[int](t, net.Node(2), name, streams.Keys("a"))
		consume[int](t, net.Node(2), name, streams.Require(tagged("other")))
		time.Sleep(time.Minute)
		p := produce[int](t, net.Node(0), name, streams.MaxConsumers(1))
		sendSequence(t, p, 10)
		time.Sleep(100 * time.Millisecond)
		first.Close()
		time.Sleep(1500 * time.Millisecond)
		send(t, p, 10)
		closesWithin(t, 100*time.Millisecond, p.Close)
		spare(1)
	})
}

func TestStartupGapForUnreachableConsumer(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		check := startReader(t, net.Node(1))
		time.Sleep(time.Second)
		net.Partition([]int{1})
		sendSequence(t, produce[int](t, net.Node(0), streams.OnlineWhen(streams.AtLeast(0))), 10)
		time.Sleep(10 * time.Second)
		net.Heal()
		check(0, streams.Gap{Lost: 10, Exact: true, Cause: streams.Away})
	})
}

func TestDepartedProducer(t *testing.T) {
	for _, fate := range []string{"closes", "crashes", "restarts late", "is partitioned"} {
		t.Run(fate, func(t *testing.T) {
			simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
				check := startReader(t, net.Node(1))
				sendSequence(t, produce[int](t, net.Node(0)), 10)
				time.Sleep(time.Second)
				var want []streams.Gap
				switch fate {
				case "closes":
					net.Close(0)
				case "is partitioned":
					net.Partition([]int{1})
					time.Sleep(2 * time.Minute)
					net.Heal()
				default:
					net.Kill(0)
					want = []streams.Gap{{Cause: streams.ProducerLost}}
				}
				time.Sleep(6 * time.Minute)
				if fate == "restarts late" {
					produce[int](t, net.Restart(0))
					net.DiscoverAll(t.Context())
				}
				check(10, want...)
			})
		})
	}
}

func TestNetworkCloseReportsUnsentItems(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		consume[int](t, net.Node(1), streams.BufferSize(1))
		sendSequence(t, produce[int](t, net.Node(0)), 10)
		err := net.Node(0).Close()
		if !errors.Is(err, streams.ErrUnsent) {
			t.Errorf("Close returned %v, want ErrUnsent", err)
		}
	})
}

func TestDepartureWhileDisconnectedForLagging(t *testing.T) {
	for fate, want := range map[string]streams.Gap{
		"closes":             {Lost: 16, Exact: true, Cause: streams.Lagged},
		"closes unreachable": {Cause: streams.ProducerLost},
		"crashes":            {Cause: streams.ProducerLost},
	} {
		t.Run(fate, func(t *testing.T) {
			simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
				var gaps []streams.Gap
				c := consume[int](t, net.Node(1), streams.OnGap(func(g streams.Gap) { gaps = append(gaps, g) }))
				p := produce[int](t, net.Node(0), streams.BufferSize(4), stallTimeout, streams.OnlineWhen(streams.AtLeast(0)))
				want.Producer = net.Node(0).ID()
				for i := range 20 {
					time.Sleep(2 * time.Second)
					send(t, p, i)
				}
				switch fate {
				case "crashes":
					net.Kill(0)
				case "closes unreachable":
					net.Partition([]int{1})
				}
				p.Close()
				time.Sleep(7 * time.Minute)
				items := drain(t, c)
				if len(items) != 4 || !slices.Equal(gaps, []streams.Gap{want}) {
					t.Errorf("received %v and the gaps %v, want 4 items and %v", items, gaps, want)
				}
			})
		})
	}
}

// The producer rejects the first attempt of a JSON consumer, and crashes before the second.
func TestDepartureDuringSchemaRequest(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		net.SetLinks(testnet.Link{Delay: 50 * time.Millisecond})
		var causes []streams.GapCause
		c, err := streams.ConsumeJSON(net.Node(1), "numbers", streams.OnGap(func(g streams.Gap) { causes = append(causes, g.Cause) }))
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		p := produce[int](t, net.Node(0), streams.Named("numbers"), streams.OnlineWhen(streams.AtLeast(0)))
		send(t, p, 1)
		for i := 0; i < 1000 && len(p.Status().Refused) == 0; i++ {
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(75 * time.Millisecond)
		net.Kill(0)
		time.Sleep(7 * time.Minute)
		items := drain(t, c)
		if !slices.Equal(causes, []streams.GapCause{streams.ProducerLost}) {
			t.Errorf("received %s and the gaps %v, want a lost producer", items, causes)
		}
	})
}

func TestCloseReportsSilentPeers(t *testing.T) {
	simulate(t, nodes(3), func(t *testing.T, net *testnet.Sim) {
		consume[int](t, net.Node(1))
		net.Partition([]int{2})
		p := produce[int](t, net.Node(0))
		send(t, p, 1)
		closesWithin(t, 3*time.Second, p.Close)
		got := p.Status().Refused
		if len(got) != 1 || got[0].Peer != net.Node(2).ID() || got[0].Reason != streams.TimedOut {
			t.Errorf("the status lists %v, want a timeout of the partitioned node", got)
		}
	})
}

func TestYoungConsumerReportsUnreachedProducer(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		check := startReader(t, net.Node(0))
		time.Sleep(time.Second)
		net.Add()
		net.DiscoverAll(t.Context())
		net.SetLink(0, 2, testnet.Link{Delay: time.Second})
		send(t, produce[int](t, net.Node(2), streams.OnlineWhen(streams.AtLeast(0))), 1)
		time.Sleep(1500 * time.Millisecond)
		net.Kill(2)
		time.Sleep(7 * time.Minute)
		check(0, streams.Gap{Cause: streams.ProducerLost})
	})
}
