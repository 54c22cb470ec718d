package main

import (
	"cmp"
	"slices"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
)

// Order is a limit order to buy or sell an amount.
type Order struct {
	Trader string
	Buy    bool
	Price  int64
	Amount int64
}

// Fill is a trade between a new order and a resting order, at the resting order's price.
type Fill struct {
	Buyer, Seller string
	Price, Amount int64
}

// command places the order that has an offset in the log of orders.
type command struct {
	Offset uint64
	Order  Order
}

// book is the state machine of the matching engine.
type book struct {
	bids, asks []Order // resting orders, by price-time priority
	// offset and fills describe the latest order. A matcher that takes over may place that order again.
	offset uint64
	fills  []Fill
}

func newBook() *book { return new(book) }

func (*book) Signature() id.ID { return id.Of("example order book v2") }

// Apply implements groups.Machine. It returns the order's fills, unless a later order has been placed.
func (b *book) Apply(_ groups.ApplyContext, c command) []Fill {
	switch {
	case c.Offset < b.offset:
		return nil
	case c.Offset > b.offset:
		b.offset, b.fills = c.Offset, b.place(c.Order)
	}
	return b.fills
}

// Query implements groups.Machine. It returns the fills of the latest order.
func (b *book) Query(struct{}) []Fill { return b.fills }

// place matches an order against the opposite side while the prices cross, and adds the remainder to the book.
func (b *book) place(o Order) (fills []Fill) {
	mine, other, sign := &b.bids, &b.asks, int64(1)
	if !o.Buy {
		mine, other, sign = &b.asks, &b.bids, -1
	}
	for o.Amount > 0 && len(*other) > 0 && sign*(*other)[0].Price <= sign*o.Price {
		resting := &(*other)[0]
		f := Fill{Buyer: o.Trader, Seller: resting.Trader, Price: resting.Price, Amount: min(o.Amount, resting.Amount)}
		if !o.Buy {
			f.Buyer, f.Seller = f.Seller, f.Buyer
		}
		fills, o.Amount = append(fills, f), o.Amount-f.Amount
		resting.Amount -= f.Amount
		if resting.Amount == 0 {
			*other = slices.Delete(*other, 0, 1)
		}
	}
	if o.Amount > 0 {
		at, _ := slices.BinarySearchFunc(*mine, o, func(resting, o Order) int {
			return cmp.Or(cmp.Compare(-sign*resting.Price, -sign*o.Price), -1) // after orders with the same price
		})
		*mine = slices.Insert(*mine, at, o)
	}
	return fills
}
