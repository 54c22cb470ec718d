package main

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

// market has a consumer on node 0, and feeds on the nodes 1 and 2.
type market struct {
	*testing.T
	net    *testnet.Sim
	feeds  []*streams.Producer[Price]
	prices *streams.Consumer[Price]
	next   int // sequence number
}

func simulate(t *testing.T, test func(*market)) {
	synctest.Test(t, func(t *testing.T) {
		m := &market{T: t, net: testnet.Simulated(t, 1)}
		for range 2 {
			feed, err := openFeed(m.net.Add(mosaik.WithTags("feed")))
			m.check(err)
			m.feeds = append(m.feeds, feed)
		}
		m.net.DiscoverAll(t.Context())
		m.subscribe()
		m.trade(m.feeds...)
		test(m)
	})
}

func (m *market) check(err error) {
	m.Helper()
	if err != nil {
		m.Fatal(err)
	}
}

func (m *market) subscribe() {
	var err error
	m.prices, err = subscribe(m.net.Node(0))
	m.check(err)
	m.check(m.prices.When().Online(m.Context()))
}

func (m *market) trade(feeds ...*streams.Producer[Price]) {
	ctx, cancel := context.WithTimeout(m.Context(), time.Minute)
	defer cancel()
	m.check(publish(ctx, feeds, m.next, m.next+10))
	m.next += 10
}

func (m *market) expectCurrent(p Price) {
	m.Helper()
	if p.Seq != uint64(m.next-1) {
		m.Errorf("got %+v, want the sequence number %d", p, m.next-1)
	}
}

func TestFirstPriceAfterTimeWithoutConsumers(t *testing.T) {
	simulate(t, func(m *market) {
		m.prices.Close()
		time.Sleep(time.Minute)
		m.trade(m.feeds...)
		m.subscribe()
		p, err := m.prices.Recv(m.Context())
		m.check(err)
		m.expectCurrent(p)
	})
}

func TestRedundantFeeds(t *testing.T) {
	for name, fault := range map[string]func(*market){
		"stopped feed": func(m *market) {
			m.check(m.feeds[1].Close())
			m.trade(m.feeds[0])
		},
		"stalled link": func(m *market) {
			m.net.Cut(0, 2)
			m.trade(m.feeds...)
			m.trade(m.feeds[0])
			m.net.Heal()
		},
		"frozen feed reconnects": func(m *market) {
			m.trade(m.feeds[0])
			m.net.Reset(0, 2)
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(m *market) {
				c := &client{prices: m.prices, delay: 5 * time.Millisecond}
				var reading sync.WaitGroup
				reading.Go(c.read)
				fault(m)
				time.Sleep(time.Minute)
				m.prices.Close()
				reading.Wait()
				for _, symbol := range symbols {
					m.expectCurrent(c.board[symbol])
				}
			})
		})
	}
}

func TestConsumerNoticesDeadFeed(t *testing.T) {
	for limit, fault := range map[time.Duration]func(*testnet.Sim, int){
		100 * time.Millisecond: (*testnet.Sim).Kill,
		7 * time.Second:        (*testnet.Sim).PowerOff,
	} {
		simulate(t, func(m *market) {
			ctx, cancel := context.WithTimeout(m.Context(), limit)
			defer cancel()
			var failing sync.WaitGroup
			defer failing.Wait()
			failing.Go(func() { fault(m.net, 1) })
			m.check(m.prices.When().Offline(ctx))
		})
	}
}
