// Command prices publishes prices on two redundant feeds and receives them on three other nodes, all in one process
// on loopback:
//
//	go run ./examples/prices
//
// The first consumer subscribes to all symbols, and the second only to ETH and BTC. The third is slow, so newer prices
// replace those that it has not read. One feed stops halfway, and every consumer still ends with the last price of each
// of its symbols. The file prices.go has the parts to copy.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/streams"
)

var symbols = []string{"ETH", "BTC", "SOL"}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, 1000, os.Stdout); err != nil {
		log.Fatal(err)
	}
}

// run publishes count prices for each symbol, and prints the delivery statistics.
func run(ctx context.Context, count int, out io.Writer) (err error) {
	network := fmt.Sprintf("example prices %d", os.Getpid())
	var feeds []*streams.Producer[Price]
	var bootstrap []mosaik.Option
	for _, name := range []string{"feed 1", "feed 2"} {
		net, err := mosaik.New(ctx, network, append(bootstrap, mosaik.WithName(name), mosaik.WithTags("feed"))...)
		if err != nil {
			return err
		}
		defer net.Close()
		feed, err := openFeed(net)
		if err != nil {
			return err
		}
		feeds, bootstrap = append(feeds, feed), []mosaik.Option{mosaik.WithBootstrap(net.Addr())}
	}

	clients := []*client{
		{name: "everything"},
		{name: "ETH and BTC", opts: []streams.Option{streams.Keys("ETH", "BTC")}},
		{name: "slow", delay: 20 * time.Millisecond},
	}
	var reading sync.WaitGroup
	defer reading.Wait()
	for _, c := range clients {
		c.net, err = mosaik.New(ctx, network, append(bootstrap, mosaik.WithName(c.name))...)
		if err != nil {
			return err
		}
		defer c.net.Close()
		c.prices, err = subscribe(c.net, c.opts...)
		if err != nil {
			return err
		}
		if err := c.prices.When().Online(ctx); err != nil {
			return err
		}
		reading.Go(c.read)
	}

	if err := publish(ctx, feeds, 0, count/2); err != nil {
		return err
	}
	if err := feeds[0].Close(); err != nil { // flushes the queues
		return err
	}
	// A service would wait for this in a goroutine, and raise an alert. It also reports a feed that has crashed.
	if err := clients[0].prices.When().Offline(ctx); err != nil {
		return err
	}
	fmt.Fprintln(out, "a feed has stopped")
	if err := publish(ctx, feeds[1:], count/2, count); err != nil {
		return err
	}
	if err := feeds[1].Close(); err != nil {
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
		s, cents := c.prices.Stats(), make(map[string]int64)
		for symbol, p := range c.board {
			cents[symbol] = p.Cents
		}
		fmt.Fprintf(out, "%-12s %4d received, %4d replaced, last prices %v\n", c.name, s.Items, s.Replaced, cents)
	}
	return nil
}

// publish stands for the exchange. It sends the prices with the sequence numbers in [from, to) through all feeds.
func publish(ctx context.Context, feeds []*streams.Producer[Price], from, to int) error {
	for i := from; i < to; i++ {
		for _, symbol := range symbols {
			for _, feed := range feeds {
				if err := feed.Send(ctx, Price{Symbol: symbol, Cents: 100_000 + int64(i), Seq: uint64(i)}); err != nil {
					return err
				}
			}
		}
		time.Sleep(time.Millisecond)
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
	board  board
}

// read records prices until the network is closed and the buffer is drained.
func (c *client) read() {
	c.board = board{}
	for p := range c.prices.All(context.Background()) {
		c.board.update(p)
		time.Sleep(c.delay)
	}
}
