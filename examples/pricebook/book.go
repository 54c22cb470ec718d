package main

import (
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
)

// quote is the command that sets the price of a symbol.
type quote struct {
	Symbol string
	Cents  int64
}

// book is the replicated state machine. It holds the latest price of each symbol.
type book struct {
	groups.Snapshots // enables log compaction and backups
	prices           map[string]int64
}

func newBook() *book {
	b := &book{prices: make(map[string]int64)}
	b.Snapshots = groups.SnapshotsOf(&b.prices)
	return b
}

func (*book) Signature() id.ID { return id.Of("pricebook v1") }

// Apply sets a price and returns the previous price.
func (b *book) Apply(_ groups.ApplyContext, q quote) int64 {
	before := b.prices[q.Symbol]
	b.prices[q.Symbol] = q.Cents
	return before
}

// Query returns the price of a symbol, or 0 if the symbol is unknown.
func (b *book) Query(symbol string) int64 { return b.prices[symbol] }
