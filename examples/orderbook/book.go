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

// position identifies an item of the log of orders. Time is in Unix milliseconds.
type position struct {
	Time   int64
	Offset uint64
}

// compare orders by time first, because a log that was restored or recreated uses its offsets again.
func (p position) compare(q position) int {
	return cmp.Or(cmp.Compare(p.Time, q.Time), cmp.Compare(p.Offset, q.Offset))
}

// input is an order with its position.
type input struct {
	At    position
	Order Order
}

// output holds the fills of the order at a position.
type output struct {
	At    position
	Fills []Fill
}

// book is the state machine of the matching engine.
type book struct {
	groups.Snapshots
	state
}

// state is what a snapshot of the book contains.
type state struct {
	Bids, Asks []Order  // resting orders, by price-time priority
	Last       position // position of the latest order
	Recent     []output // fills of the uncommitted orders, which a matcher that takes over needs again
}

func newBook() *book {
	b := new(book)
	b.Snapshots = groups.SnapshotsOf(&b.state)
	return b
}

func (*book) Signature() id.ID      { return id.Of("example order book v4") }
func (*book) Query(struct{}) []Fill { return nil }

// Apply implements groups.Machine. It places each order once, and returns the fills of the whole batch.
func (b *book) Apply(_ groups.ApplyContext, batch []input) (fills []Fill) {
	b.Recent = slices.DeleteFunc(b.Recent, func(o output) bool { return len(batch) > 0 && o.At.compare(batch[0].At) < 0 })
	for _, in := range batch {
		if in.At.compare(b.Last) > 0 {
			b.Last, b.Recent = in.At, append(b.Recent, output{in.At, b.place(in.Order)})
		}
		i, found := slices.BinarySearchFunc(b.Recent, in.At, func(o output, at position) int { return o.At.compare(at) })
		if found {
			fills = append(fills, b.Recent[i].Fills...)
		}
	}
	return fills
}

// place matches an order against the opposite side while the prices cross, and adds the remainder to the book.
func (b *book) place(o Order) (fills []Fill) {
	mine, other, sign := &b.Bids, &b.Asks, int64(1)
	if !o.Buy {
		mine, other, sign = &b.Asks, &b.Bids, -1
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
