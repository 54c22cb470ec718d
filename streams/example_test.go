package streams_test

import (
	"context"
	"fmt"
	"log"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/streams"
)

// Price is the item type of the stream.
type Price struct {
	Symbol string
	Cents  int64
}

// Prices is declared once and used by producers and consumers.
var Prices = streams.Define[Price]("prices")

// One node produces prices and another node consumes them. They share only the names of the network and the stream.
func Example() {
	ctx := context.Background()
	exchange, err := mosaik.New(ctx, "market") // the two nodes usually run in separate programs
	if err != nil {
		log.Fatal(err)
	}
	defer exchange.Close()
	trader, err := mosaik.New(ctx, "market")
	if err != nil {
		log.Fatal(err)
	}
	defer trader.Close()

	feed, err := Prices.Consume(trader)
	if err != nil {
		log.Fatal(err)
	}
	ticker, err := Prices.Produce(exchange)
	if err != nil {
		log.Fatal(err)
	}
	for _, p := range []Price{{"BTC", 6700000}, {"ETH", 183400}} {
		if err := ticker.Send(ctx, p); err != nil { // waits for the first consumer
			log.Fatal(err)
		}
	}

	for p := range feed.All(ctx) {
		fmt.Println(p.Symbol, p.Cents)
		if p.Symbol == "ETH" {
			break
		}
	}
	// Output:
	// BTC 6700000
	// ETH 183400
}
