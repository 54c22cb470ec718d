package streams_test

import (
	"context"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/tickettest"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/tickets"
)

// consumers creates a consumer on each node, starting at the index from.
func consumers(t *testing.T, net *testnet.Sim, from int, opts ...streams.Option) (out []*streams.Consumer[msg]) {
	t.Helper()
	for i := from; i < net.Len(); i++ {
		out = append(out, consume[msg](t, net.Node(i), opts...))
	}
	return out
}

func producers(t *testing.T, net *testnet.Sim, from int, opts ...streams.Option) (out []*streams.Producer[msg]) {
	t.Helper()
	for i := from; i < net.Len(); i++ {
		out = append(out, produce[msg](t, net.Node(i), opts...))
	}
	return out
}

// checkOnlyFirstConsumer checks that only the first consumer is subscribed and receives items.
func checkOnlyFirstConsumer(t *testing.T, p *streams.Producer[msg], cs []*streams.Consumer[msg], after time.Duration) {
	t.Helper()
	within(t, 3*time.Second, "the first is subscribed", subscribed(cs[0].When()))
	time.Sleep(after)
	if n := len(p.Consumers()); n != 1 {
		t.Errorf("%d consumers, want 1: %v", n, p.Status())
	}
	for i, c := range cs[1:] {
		if n := len(c.Producers()); n != 0 {
			t.Errorf("consumer %d has %d producers", i+1, n)
		}
	}
	send(t, p, msg{"x"})
	expect(t, cs[0], msg{"x"})
	for _, c := range cs[1:] {
		expectNothing(t, c)
	}
}

// checkOnlyFirstProducer checks that the consumer is subscribed only to the first producer.
func checkOnlyFirstProducer(t *testing.T, c *streams.Consumer[msg], ps []*streams.Producer[msg], after time.Duration) {
	t.Helper()
	within(t, 3*time.Second, "subscribed", subscribed(c.When()))
	time.Sleep(after)
	all := c.Producers()
	if len(all) != 1 || len(ps[0].Consumers()) != 1 {
		t.Fatalf("producers %v, want the first: %v", all, c.Status())
	}
	for i, p := range ps[1:] {
		if n := len(p.Consumers()); n != 0 {
			t.Errorf("producer %d has %d consumers", i+1, n)
		}
	}
	send(t, ps[0], msg{"x"})
	expect(t, c, msg{"x"})
}

func refusedWith(refused []streams.Refusal, r streams.Reason) bool {
	for _, one := range refused {
		if one.Reason == r {
			return true
		}
	}
	return false
}

// streams: declare/stream_macro_producer_require
func TestDeclareProducerRequire(t *testing.T) {
	def := streams.Define[msg]("trusting", streams.WhenProducing(streams.Require(tagged("trusted"))))
	simulate(t, [][]string{nil, {"trusted"}, nil}, func(t *testing.T, net *testnet.Sim) {
		p, _ := def.Produce(net.Node(0))
		in, _ := def.Consume(net.Node(1))
		out, _ := def.Consume(net.Node(2))
		within(t, 3*time.Second, "the trusted consumer", subscribed(in.When()))
		never(t, 2*time.Second, "the untrusted consumer", subscribed(out.When()))
		send(t, p, msg{"x"})
		expect(t, in, msg{"x"})
		if s := out.Status(); !refusedWith(s.Refused, streams.NotAllowed) || !s.Refused[0].Remote {
			t.Errorf("the consumer's status does not report the producer's rejection:\n%v", s)
		}
		if s := p.Status(); !refusedWith(s.Refused, streams.NotAllowed) {
			t.Errorf("the producer's status does not name the rejected consumer:\n%v", s)
		}
	})
}

// streams: declare/stream_macro_consumer_require
func TestDeclareConsumerRequire(t *testing.T) {
	def := streams.Define[msg]("trusting", streams.WhenConsuming(streams.Require(tagged("trusted"))))
	simulate(t, [][]string{nil, {"trusted"}, nil}, func(t *testing.T, net *testnet.Sim) {
		c, _ := def.Consume(net.Node(0))
		checkOnlyFirstProducer(t, c, producers(t, net, 1, streams.Named("trusting")), 2*time.Second)
	})
}

// streams: declare/stream_macro_require_ticket
func TestDeclareRequireTicket(t *testing.T) {
	i := tickettest.New("i")
	def := streams.Define[msg]("ticketed", streams.RequireTicket(i))
	simulate(t, nodes(4), func(t *testing.T, net *testnet.Sim) {
		i.Give(t, time.Hour, net.Node(0))
		i.Give(t, time.Hour, net.Node(1))
		i.Give(t, -time.Hour, net.Node(2))
		p, _ := def.Produce(net.Node(0))
		var cs []*streams.Consumer[msg]
		for n := 1; n < 4; n++ {
			c, _ := def.Consume(net.Node(n))
			cs = append(cs, c)
		}
		checkOnlyFirstConsumer(t, p, cs, 3*time.Second)
	})
}

// streams: declare/stream_macro_producer_require_ticket, tickets: jwt/stream_producer
func TestProducerRequireTicket(t *testing.T) {
	i := tickettest.New("i")
	def := streams.Define[msg]("ticketed", streams.WhenProducing(streams.RequireTicket(i)))
	simulate(t, nodes(4), func(t *testing.T, net *testnet.Sim) {
		i.Give(t, time.Hour, net.Node(1))
		i.Give(t, -time.Hour, net.Node(3))
		p, _ := def.Produce(net.Node(0))
		checkOnlyFirstConsumer(t, p, consumers(t, net, 1, streams.Named("ticketed")), 2*time.Second)
	})
}

// streams: declare/stream_macro_consumer_require_ticket, tickets: jwt/stream_consumer
//
// defects: 92
func TestConsumerRequireTicket(t *testing.T) {
	i := tickettest.New("i")
	def := streams.Define[msg]("ticketed", streams.WhenConsuming(streams.RequireTicket(i)))
	simulate(t, nodes(4), func(t *testing.T, net *testnet.Sim) {
		i.Give(t, time.Hour, net.Node(1))
		i.Give(t, -time.Hour, net.Node(3))
		c, _ := def.Consume(net.Node(0))
		checkOnlyFirstProducer(t, c, producers(t, net, 1, streams.Named("ticketed")), 5*time.Second)
	})
}

// streams: declare/stream_macro_multiple_require_ticket, tickets: jwt/stream_producer_multiple_validators
func TestMultipleRequireTicket(t *testing.T) {
	a, b := tickettest.New("a"), tickettest.New("b")
	def := streams.Define[msg]("ticketed", streams.WhenProducing(streams.RequireTicket(a), streams.RequireTicket(b)))
	simulate(t, nodes(4), func(t *testing.T, net *testnet.Sim) {
		a.Give(t, time.Hour, net.Node(1))
		b.Give(t, time.Hour, net.Node(1))
		a.Give(t, time.Hour, net.Node(2))
		b.Give(t, time.Hour, net.Node(3))
		p, _ := def.Produce(net.Node(0))
		checkOnlyFirstConsumer(t, p, consumers(t, net, 1, streams.Named("ticketed")), 3*time.Second)
	})
}

// tickets: jwt/stream_consumer_multiple_validators
func TestConsumerMultipleValidators(t *testing.T) {
	a, b := tickettest.New("a"), tickettest.New("b")
	simulate(t, nodes(4), func(t *testing.T, net *testnet.Sim) {
		a.Give(t, time.Hour, net.Node(1))
		b.Give(t, time.Hour, net.Node(1))
		a.Give(t, time.Hour, net.Node(2))
		b.Give(t, time.Hour, net.Node(3))
		c := consume[msg](t, net.Node(0), streams.RequireTicket(a), streams.RequireTicket(b))
		checkOnlyFirstProducer(t, c, producers(t, net, 1), 3*time.Second)
	})
}

// Either side enforces tickets as they are renewed without interruption, expire, are reissued and are withdrawn.
// tickets: jwt/stream_consumer_ticket_expiry, jwt/stream_producer_ticket_expiry
//
// defects: 80, 81, 89, 93
func TestTicketRenewalExpiryAndWithdrawal(t *testing.T) {
	for _, enforcing := range []string{"producer", "consumer"} {
		t.Run(enforcing, func(t *testing.T) {
			simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
				i := tickettest.New("i")
				var p *streams.Producer[msg]
				var c *streams.Consumer[msg]
				holder := net.Node(0)
				if enforcing == "producer" {
					holder = net.Node(1)
					p = produce[msg](t, net.Node(0), streams.RequireTicket(i))
					c = consume[msg](t, net.Node(1))
				} else {
					p = produce[msg](t, net.Node(0))
					c = consume[msg](t, net.Node(1), streams.RequireTicket(i))
				}
				never(t, 2*time.Second, "subscribed without a ticket", subscribed(c.When()))
				i.Give(t, 3*time.Second, holder)
				within(t, 2*time.Second, "subscribed with a ticket", subscribed(c.When()))
				send(t, p, msg{"before"})
				expect(t, c, msg{"before"})
				ch := c.Producers()[0]

				time.Sleep(time.Second)
				i.Give(t, 5*time.Second, holder) // renewed
				time.Sleep(4 * time.Second)
				if !ch.IsConnected() {
					t.Fatalf("the channel was closed despite a renewed ticket: %v", ch)
				}
				within(t, 3*time.Second, "unsubscribed when it expires", c.When().Unsubscribed)
				time.Sleep(5 * time.Second)
				if len(p.Consumers()) != 0 || len(c.Producers()) != 0 {
					t.Fatal("there are channels with an expired ticket")
				}
				if code, _ := ch.Reason(); code != streams.NotAllowed {
					t.Errorf("the channel was closed with %v, want %v", code, streams.NotAllowed)
				}

				i.Give(t, time.Hour, holder)
				within(t, 2*time.Second, "subscribed with a new ticket", subscribed(c.When()))
				if err := holder.Discovery().RemoveTicketsOf(i.Class()); err != nil {
					t.Fatal(err)
				}
				within(t, 2*time.Second, "unsubscribed when it is withdrawn", c.When().Unsubscribed)
			})
		})
	}
}

// streams: consumer/auth/require_chaining
func TestConsumerRequireChaining(t *testing.T) {
	simulate(t, [][]string{nil, {"a", "b"}, {"a"}, nil}, func(t *testing.T, net *testnet.Sim) {
		c := consume[msg](t, net.Node(0), streams.Require(tagged("a")), streams.Require(tagged("b")))
		checkOnlyFirstProducer(t, c, producers(t, net, 1), 2*time.Second)
	})
}

// streams: producer/auth/require_chaining
func TestProducerRequireChaining(t *testing.T) {
	simulate(t, [][]string{nil, {"a", "b"}, {"a"}, nil}, func(t *testing.T, net *testnet.Sim) {
		p := produce[msg](t, net.Node(0), streams.Require(tagged("a")), streams.Require(tagged("b")))
		checkOnlyFirstConsumer(t, p, consumers(t, net, 1), 2*time.Second)
	})
}

// streams: consumer/auth/by_tag
func TestConsumerByTag(t *testing.T) {
	simulate(t, [][]string{{"good"}, nil, nil, nil}, func(t *testing.T, net *testnet.Sim) {
		p1, p2 := produce[msg](t, net.Node(0)), produce[msg](t, net.Node(1))
		restricted := consume[msg](t, net.Node(2), streams.Require(tagged("good")))
		open := consume[msg](t, net.Node(3))
		within(t, 3*time.Second, "both", subscribed(open.When(), streams.AtLeast(2)))
		within(t, 3*time.Second, "one", subscribed(restricted.When()))
		time.Sleep(time.Second)
		if a, b := len(restricted.Producers()), len(open.Producers()); a != 1 || b != 2 {
			t.Errorf("%d and %d producers, want 1 and 2", a, b)
		}
		if a, b := len(p1.Consumers()), len(p2.Consumers()); a != 2 || b != 1 {
			t.Errorf("%d and %d consumers, want 2 and 1", a, b)
		}
	})
}

// streams: producer/auth/by_tag
func TestProducerByTag(t *testing.T) {
	simulate(t, [][]string{nil, nil, {"good"}, nil}, func(t *testing.T, net *testnet.Sim) {
		restricted := produce[msg](t, net.Node(0), streams.Require(tagged("good")))
		open := produce[msg](t, net.Node(1))
		consumers(t, net, 2)
		within(t, 3*time.Second, "both", subscribed(open.When(), streams.AtLeast(2)))
		within(t, 3*time.Second, "one", subscribed(restricted.When()))
		time.Sleep(time.Second)
		if a, b := len(restricted.Consumers()), len(open.Consumers()); a != 1 || b != 2 {
			t.Errorf("%d and %d consumers, want 1 and 2", a, b)
		}
	})
}

// hasTicket returns a function for streams.Require that checks tickets directly.
func hasTicket(v tickets.Validator) func(discovery.PeerInfo) bool {
	return func(p discovery.PeerInfo) bool {
		_, err := tickets.Check(context.Background(), v, p.Subject())
		return err == nil
	}
}

// streams: consumer/auth/by_jwt_ticket
func TestConsumerByOwnTicketCheck(t *testing.T) {
	i := tickettest.New("i")
	simulate(t, nodes(4), func(t *testing.T, net *testnet.Sim) {
		i.Give(t, time.Hour, net.Node(1))
		i.Give(t, -time.Hour, net.Node(2))
		c := consume[msg](t, net.Node(0), streams.Require(hasTicket(i)))
		checkOnlyFirstProducer(t, c, producers(t, net, 1), 5*time.Second)
	})
}

// streams: producer/auth/by_jwt_ticket
func TestProducerByOwnTicketCheck(t *testing.T) {
	i := tickettest.New("i")
	simulate(t, nodes(4), func(t *testing.T, net *testnet.Sim) {
		i.Give(t, time.Hour, net.Node(1))
		i.Give(t, -time.Hour, net.Node(2))
		p := produce[msg](t, net.Node(0), streams.Require(hasTicket(i)))
		checkOnlyFirstConsumer(t, p, consumers(t, net, 1), 5*time.Second)
	})
}

// streams: consumer/auth/dynamic_tag_reevaluation
func TestConsumerDynamicTags(t *testing.T) {
	simulate(t, [][]string{nil, {"good"}, nil}, func(t *testing.T, net *testnet.Sim) {
		c := consume[msg](t, net.Node(0), streams.Require(tagged("good")))
		producers(t, net, 1)
		within(t, 3*time.Second, "subscribed", subscribed(c.When()))
		if err := net.Node(1).Discovery().RemoveTags("good"); err != nil {
			t.Fatal(err)
		}
		if err := node.Of(net.Node(0)).Agent.ApplyEntry(node.Of(net.Node(1)).Agent.MarshalEntry()); err != nil {
			t.Fatal(err)
		}
		within(t, 3*time.Second, "unsubscribed", c.When().Unsubscribed)
		if n := len(c.Producers()); n != 0 {
			t.Errorf("%d producers", n)
		}
		if err := net.Node(2).Discovery().AddTags("good"); err != nil {
			t.Fatal(err)
		}
		within(t, 3*time.Second, "subscribed to the other", subscribed(c.When()))
		if got := c.Producers()[0].Producer(); got != net.Node(2).ID() {
			t.Errorf("the producer is %v", got)
		}
	})
}

// A producer also reacts to changed tags. A rejected consumer that gains the tag is accepted promptly, despite its
// backoff.
//
// defects: 80
func TestProducerDynamicTags(t *testing.T) {
	simulate(t, [][]string{nil, {"good"}, nil}, func(t *testing.T, net *testnet.Sim) {
		p := produce[msg](t, net.Node(0), streams.Require(tagged("good")))
		cs := consumers(t, net, 1)
		within(t, 3*time.Second, "subscribed", subscribed(cs[0].When()))
		time.Sleep(20 * time.Second) // let the backoff of the rejected consumer grow
		if err := net.Node(1).Discovery().RemoveTags("good"); err != nil {
			t.Fatal(err)
		}
		within(t, 3*time.Second, "unsubscribed", p.When().Unsubscribed)
		if err := net.Node(2).Discovery().AddTags("good"); err != nil {
			t.Fatal(err)
		}
		within(t, time.Second, "subscribed", subscribed(cs[1].When()))
	})
}

func rttBelow(d time.Duration) func(discovery.PeerInfo) bool {
	return func(p discovery.PeerInfo) bool { return p.RTTBelow(d) }
}

// streams: consumer/rtt/require_rtt_accepts_fast_peers, consumer/rtt/require_rtt_rejects_slow_peers,
// producer/rtt/require_rtt_accepts_fast_peers, producer/rtt/require_rtt_rejects_slow_peers
//
// defects: 84
func TestRequireRTT(t *testing.T) {
	for _, enforcer := range []string{"consumer", "producer"} {
		t.Run(enforcer, func(t *testing.T) {
			simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
				opts := func(side string, d time.Duration, name string) []streams.Option {
					out := []streams.Option{streams.Named(name)}
					if side == enforcer {
						out = append(out, streams.Require(rttBelow(d)))
					}
					return out
				}
				p := produce[msg](t, net.Node(0), opts("producer", 5*time.Second, "fast")...)
				c := consume[msg](t, net.Node(1), opts("consumer", 5*time.Second, "fast")...)
				within(t, 5*time.Second, "subscribed", subscribed(c.When()))
				send(t, p, msg{"x"})
				expect(t, c, msg{"x"})

				slow := produce[msg](t, net.Node(0), opts("producer", 1, "slow")...)
				rejected := consume[msg](t, net.Node(1), opts("consumer", 1, "slow")...)
				time.Sleep(3 * time.Second)
				if a, b := len(slow.Consumers()), len(rejected.Producers()); a != 0 || b != 0 {
					t.Errorf("%d consumers and %d producers with a limit of 1ns", a, b)
				}
			})
		})
	}
}

// streams: producer/limits/max_subs
func TestMaxConsumers(t *testing.T) {
	simulate(t, nodes(8), func(t *testing.T, net *testnet.Sim) {
		p := produce[msg](t, net.Node(0), streams.MaxConsumers(3))
		cs := consumers(t, net, 1)
		within(t, 3*time.Second, "three consumers", subscribed(p.When(), streams.AtLeast(3)))
		time.Sleep(2 * time.Second)
		before := p.Consumers()
		if len(before) != 3 {
			t.Fatalf("%d consumers, want 3", len(before))
		}
		refused := 0
		for _, c := range cs {
			if refusedWith(c.Status().Refused, streams.NoCapacity) {
				refused++
			}
		}
		if refused != 4 {
			t.Errorf("%d consumers report NoCapacity, want 4", refused)
		}
		go net.Node(net.IndexOf(before[0].Consumer())).Close()
		within(t, 2*time.Second, "one less", subscribed(p.When(), streams.Not(streams.AtLeast(3))))
		within(t, 2*time.Second, "three again", subscribed(p.When(), streams.AtLeast(3)))
		kept := 0
		for _, c := range p.Consumers() {
			if c.Consumer() == before[1].Consumer() || c.Consumer() == before[2].Consumer() {
				kept++
			}
		}
		if kept != 2 || len(p.Consumers()) != 3 {
			t.Errorf("%d of the former consumers among %d, want 2 of 3", kept, len(p.Consumers()))
		}
	})
}

// The status of a rejected consumer keeps reporting the refusal while the consumer retries.
func TestRefusalStaysInTheStatus(t *testing.T) {
	simulate(t, nodes(3), func(t *testing.T, net *testnet.Sim) {
		p := produce[msg](t, net.Node(0), streams.MaxConsumers(1))
		consume[msg](t, net.Node(1))
		within(t, 3*time.Second, "the first", subscribed(p.When()))
		net.SetLinks(testnet.Link{Delay: 100 * time.Millisecond})
		second := consume[msg](t, net.Node(2), fastBackoff)
		refused := func() bool { return refusedWith(second.Status().Refused, streams.NoCapacity) }
		net.WaitFor("the refusal of the second", refused)
		for range 500 {
			time.Sleep(7 * time.Millisecond)
			if !refused() {
				t.Fatalf("the refusal disappeared from the status:\n%v", second.Status())
			}
		}
	})
}

// A consumer with an incompatible type, or with keys that the producer lacks, is rejected, and both sides report the
// reason.
//
// defects: 79
func TestSchemaMismatch(t *testing.T) {
	simulate(t, nodes(3), func(t *testing.T, net *testnet.Sim) {
		p := produce[msg](t, net.Node(0), streams.Named("s"))
		other := consume[int](t, net.Node(1), streams.Named("s"))
		keyed := consume[msg](t, net.Node(2), streams.Named("s"), streams.Keys("a"))
		time.Sleep(2 * time.Second)
		if !refusedWith(other.Status().Refused, streams.SchemaMismatch) {
			t.Errorf("the consumer's status has no reason:\n%v", other.Status())
		}
		if !refusedWith(keyed.Status().Refused, streams.NoKeys) {
			t.Errorf("the status of a consumer of keys has no reason:\n%v", keyed.Status())
		}
		if s := p.Status(); !refusedWith(s.Refused, streams.SchemaMismatch) || !refusedWith(s.Refused, streams.NoKeys) {
			t.Errorf("the producer's status has no reason:\n%v", s)
		}
	})
}

// The expired ticket of a closed consumer does not make the loop spin. Virtual time advances only while the loop is
// blocked.
func TestExpiredTicketOfClosedConsumerCausesNoWork(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		v := tickettest.New("passport")
		v.Give(t, time.Minute, net.Node(1))
		net.DiscoverAll(t.Context())
		p := produce[msg](t, net.Node(0), streams.RequireTicket(v))
		c := consume[msg](t, net.Node(1))
		within(t, 3*time.Second, "subscribed", subscribed(p.When()))
		c.Close()
		time.Sleep(10 * time.Minute)
	})
}

// Unrelated catalog changes do not reset the backoff of a rejected consumer.
//
// defects: 83
func TestBackoffSurvivesCatalogChanges(t *testing.T) {
	simulate(t, nodes(3), func(t *testing.T, net *testnet.Sim) {
		p := produce[msg](t, net.Node(0), streams.Require(tagged("good")))
		c := consume[msg](t, net.Node(1))
		for i := range 300 {
			if err := net.Node(2).Discovery().AddTags(string(rune('a' + i%26))); err != nil {
				t.Fatal(err)
			}
			net.Node(2).Discovery().RemoveTags(string(rune('a' + i%26)))
			time.Sleep(100 * time.Millisecond)
		}
		// A backoff of 0.5 s that grows by a factor of 1.5 allows about nine attempts in half a minute.
		if r := c.Status().Refused; len(r) != 1 || r[0].Tries < 4 || r[0].Tries > 20 {
			t.Errorf("refused %+v in half a minute", r)
		}
		_ = p
	})
}
