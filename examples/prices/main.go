// Command prices publishes prices on one node and receives them on three others, all in one process on loopback:
//
//	go run ./examples/prices
//
// The producer has the tag "exchange", which the consumers require, and keys each price by its symbol. The first
// consumer subscribes to all symbols, and the second only to ETH and BTC. The third is slow, so the producer drops the
// oldest prices in its queue. Finally, both sides print matching counts of delivered and dropped prices.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/streams"
)

// Price is an item of the stream.
type Price struct {
	Symbol string
	Cents  int64
}

const stream = "example.prices"

var symbols = []string{"ETH", "BTC", "SOL"}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, 1000, os.Stdout); err != nil {
		log.Fatal(err)
	}
}

// run publishes count prices for each symbol, and prints the delivery statistics.
func run(ctx context.Context, count int, out io.Writer) error {
	network := fmt.Sprintf("example prices %d", os.Getpid())
	exchange, err := mosaik.New(ctx, network, mosaik.WithName("exchange"), mosaik.WithTags("exchange"))
	if err != nil {
		return err
	}
	defer exchange.Close()
	prices, err := streams.Produce[Price](exchange,
		streams.Named(stream),
		streams.WithKey(func(p Price) string { return p.Symbol }),
		streams.OnLag(streams.DropOldest),      // stale prices are useless
		streams.OnlineWhen(streams.AtLeast(3)), // Send waits for all three consumers
		streams.BufferSize(20))
	if err != nil {
		return err
	}

	clients := []*client{
		{name: "everything"},
		{name: "ETH and BTC", opts: []streams.Option{streams.Keys("ETH", "BTC")}},
		{name: "slow", delay: 20 * time.Millisecond},
	}
	var reading sync.WaitGroup
	defer reading.Wait()
	for _, c := range clients {
		c.net, err = mosaik.New(ctx, network, mosaik.WithName(c.name), mosaik.WithBootstrap(exchange.Addr()))
		if err != nil {
			return err
		}
		defer c.net.Close()
		if err := c.subscribe(); err != nil {
			return err
		}
		reading.Go(c.read)
	}

	for i := range count {
		for _, symbol := range symbols {
			if err := prices.Send(ctx, Price{symbol, 100_000 + int64(i)}); err != nil {
				return err
			}
		}
		time.Sleep(time.Millisecond)
	}
	consumers := prices.Consumers()
	prices.Close() // flushes the queues and reports dropped items to the consumers
	fmt.Fprintf(out, "the exchange published %d prices\n", 3*count)
	for _, c := range consumers {
		s := c.Stats()
		fmt.Fprintf(out, "  to %-12s sent %4d, dropped %4d\n", c.Peer().Name(), s.Items, s.Dropped)
	}
	for _, c := range clients {
		if err := c.prices.When().Unsubscribed(ctx); err != nil {
			return err
		}
		c.net.Close() // buffered items remain readable
	}
	reading.Wait()
	for _, c := range clients {
		fmt.Fprintf(out, "%-12s received", c.name)
		for _, symbol := range symbols {
			fmt.Fprintf(out, " %4d %s,", c.received[symbol], symbol)
		}
		fmt.Fprintf(out, " missed %d\n", c.missed)
	}
	return nil
}

// client is a consumer and its statistics.
type client struct {
	name  string
	opts  []streams.Option
	delay time.Duration // processing time per price

	net      *mosaik.Network
	prices   *streams.Consumer[Price]
	received map[string]int
	missed   uint64
}

func (c *client) subscribe() (err error) {
	c.received = make(map[string]int)
	c.prices, err = streams.Consume[Price](c.net, append(c.opts,
		streams.Named(stream),
		streams.Require(func(p discovery.PeerInfo) bool { return p.HasTag("exchange") }),
		streams.OnGap(func(g streams.Gap) { c.missed += g.Lost }))...)
	return err
}

// read counts prices until the network is closed and the buffer is drained.
func (c *client) read() {
	for p := range c.prices.All(context.Background()) {
		c.received[p.Symbol]++
		time.Sleep(c.delay)
	}
}
