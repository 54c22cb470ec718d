package main

import (
	"cmp"
	"slices"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
)

// Order is a limit order to buy or sell an amount.
type Order struct {
	ID     uint64
	Trader string
	Buy    bool
	Price  int64
	Amount int64
}

// Fill is a trade between a new order (the taker) and a resting order (the maker), at the maker's price.
type Fill struct {
	Taker, Maker uint64
	Price        int64
	Amount       int64
}

// Command places or cancels an order. Exactly one field is set.
type Command struct {
	Place  *Order
	Cancel uint64 // ID of the order to cancel
}

// Result is the result of a command or a query.
type Result struct {
	Accepted   bool // the order is new; later commands with the same ID have no effect
	Fills      []Fill
	Bids, Asks []Order // best price first
}

// book is the state machine of the matchers.
type book struct {
	bids, asks []Order // resting orders, by price-time priority
	seen       map[uint64]bool
}

func newBook() *book { return &book{seen: make(map[uint64]bool)} }

func (*book) Signature() id.ID { return id.Of("example order book v1") }

// Apply implements groups.Machine.
func (b *book) Apply(_ groups.ApplyContext, c Command) Result {
	if o := c.Place; o != nil {
		if b.seen[o.ID] || o.Amount <= 0 {
			return Result{}
		}
		b.seen[o.ID] = true
		return Result{Accepted: true, Fills: b.place(*o)}
	}
	canceled := func(o Order) bool { return o.ID == c.Cancel }
	b.bids, b.asks = slices.DeleteFunc(b.bids, canceled), slices.DeleteFunc(b.asks, canceled)
	return Result{}
}

// Query implements groups.Machine. It returns the best orders of each side.
func (b *book) Query(depth int) Result {
	return Result{Bids: slices.Clone(b.bids[:min(depth, len(b.bids))]), Asks: slices.Clone(b.asks[:min(depth, len(b.asks))])}
}

// place matches an order against the opposite side while the prices cross, and adds the remainder to the book.
func (b *book) place(o Order) (fills []Fill) {
	mine, other, sign := &b.bids, &b.asks, int64(1)
	if !o.Buy {
		mine, other, sign = &b.asks, &b.bids, -1
	}
	for o.Amount > 0 && len(*other) > 0 && sign*(*other)[0].Price <= sign*o.Price {
		maker := &(*other)[0]
		n := min(o.Amount, maker.Amount)
		fills = append(fills, Fill{Taker: o.ID, Maker: maker.ID, Price: maker.Price, Amount: n})
		o.Amount -= n
		if maker.Amount -= n; maker.Amount == 0 {
			*other = slices.Delete(*other, 0, 1)
		}
	}
	if o.Amount > 0 {
		at, _ := slices.BinarySearchFunc(*mine, o, func(resting, o Order) int {
			if c := cmp.Compare(-sign*resting.Price, -sign*o.Price); c != 0 {
				return c
			}
			return -1 // after orders with the same price
		})
		*mine = slices.Insert(*mine, at, o)
	}
	return fills
}
