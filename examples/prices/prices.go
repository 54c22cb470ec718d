package main

import (
	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/streams"
)

const stream = "example.prices"

// Price is an item of the stream.
type Price struct {
	Symbol string
	Cents  int64
	// Seq rises with each price of a symbol. It comes from the exchange, so it is the same on all feeds and survives
	// their restarts.
	Seq uint64
}

// openFeed makes a node one of several redundant producers.
func openFeed(net *mosaik.Network) (*streams.Producer[Price], error) {
	return streams.Produce[Price](net,
		streams.Named(stream),
		streams.WithKey(func(p Price) string { return p.Symbol }),
		streams.OnLag(streams.KeepLatest),
		// By default, Send waits while there is no consumer, so the next consumer would start with old prices.
		streams.OnlineWhen(streams.AtLeast(0)))
}

// subscribe consumes the prices of all feeds. The consumer counts as offline while it has fewer than two feeds, but
// still receives prices.
func subscribe(net *mosaik.Network, opts ...streams.Option) (*streams.Consumer[Price], error) {
	return streams.Consume[Price](net, append(opts,
		streams.Named(stream),
		streams.Require(func(p discovery.PeerInfo) bool { return p.HasTag("feed") }),
		streams.OnlineWhen(streams.AtLeast(2)))...)
}

// board holds the newest price of each symbol.
type board map[string]Price

// update records a price unless the board has a newer one. The items of different feeds have no order, so a feed that
// lags or reconnects delivers old prices.
func (b board) update(p Price) {
	if shown, ok := b[p.Symbol]; !ok || p.Seq > shown.Seq {
		b[p.Symbol] = p
	}
}
