package main

import (
	"encoding/json"
	"io"
	"maps"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
)

// quote is the command that sets the price of a symbol.
type quote struct {
	Symbol string
	Cents  int64
}

// book is the replicated state machine. It holds the latest price of each symbol.
type book struct{ prices map[string]int64 }

func newBook() *book { return &book{prices: make(map[string]int64)} }

func (*book) Signature() id.ID { return id.Of("pricebook v1") }

// Apply sets a price and returns the previous price.
func (b *book) Apply(_ groups.ApplyContext, q quote) int64 {
	before := b.prices[q.Symbol]
	b.prices[q.Symbol] = q.Cents
	return before
}

// Query returns the price of a symbol, or 0 if the symbol is unknown.
func (b *book) Query(symbol string) int64 { return b.prices[symbol] }

// Snapshot encodes the prices. It enables log compaction, and lets new members catch up without replaying the log.
func (b *book) Snapshot() (groups.View, error) {
	data, err := json.Marshal(b.prices) // sorted by key, so all members write the same bytes
	return groups.BytesView(data), err
}

// Restore decodes a snapshot.
func (b *book) Restore(r io.Reader) error {
	prices := make(map[string]int64)
	if err := json.NewDecoder(r).Decode(&prices); err != nil {
		return err
	}
	maps.Copy(b.prices, prices)
	return nil
}
