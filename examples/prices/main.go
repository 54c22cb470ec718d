// Command prices publishes prices on one node and receives them on three others, all in one process on loopback:
//
//	go run ./examples/prices
//
// The producer has the tag "exchange", which the consumers require, and keys each price by its symbol. The first
// consumer subscribes to all symbols, and the second only to ETH and BTC. The third is slow, so newer prices replace
// those that it has not read. Every consumer ends with the last price of each of its symbols.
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
		streams.OnLag(streams.KeepLatest),      // stale prices are useless
		streams.OnlineWhen(streams.AtLeast(3))) // Send waits for all three consumers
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
	if err := prices.Close(); err != nil { // flushes the queues
		return err
	}
	fmt.Fprintf(out, "the exchange published %d prices\n", 3*count)
	for _, c := range clients {
		if err := c.prices.When().Unsubscribed(ctx); err != nil {
			return err
		}
		c.net.Close() // buffered items remain readable
	}
	reading.Wait()
	for _, c := range clients {
		s := c.prices.Stats()
		fmt.Fprintf(out, "%-12s %4d received, %4d replaced, last prices %v\n", c.name, s.Items, s.Replaced, c.last)
	}
	return nil
}

// client is a consumer and the prices that it has read.
type client struct {
	name  string
	opts  []streams.Option
	delay time.Duration // processing time per price

	net    *mosaik.Network
	prices *streams.Consumer[Price]
	last   map[string]int64 // cents by symbol
}

func (c *client) subscribe() (err error) {
	c.last = make(map[string]int64)
	c.prices, err = streams.Consume[Price](c.net, append(c.opts,
		streams.Named(stream),
		streams.Require(func(p discovery.PeerInfo) bool { return p.HasTag("exchange") }))...)
	return err
}

// read records prices until the network is closed and the buffer is drained.
func (c *client) read() {
	for p := range c.prices.All(context.Background()) {
		c.last[p.Symbol] = p.Cents
		time.Sleep(c.delay)
	}
}
