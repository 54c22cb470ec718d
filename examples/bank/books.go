//go:build unix

package main

import (
	"fmt"
	"maps"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
)

const (
	accounts       = 20
	openingBalance = 1000 // initial balance of each account
)

// transfer is the command of the state machine. Each teller numbers its transfers from 1.
type transfer struct {
	Teller   string
	Number   uint64
	From, To int
	Amount   int64
}

// books is the replicated state machine. It holds the account balances.
type books struct {
	Accounts   [accounts]int64
	Transfers  map[string]uint64 // number of transfers applied, by teller
	Duplicates uint64            // number of transfers that were applied more than once
}

func newBooks() *books {
	b := &books{Transfers: make(map[string]uint64)}
	for i := range b.Accounts {
		b.Accounts[i] = openingBalance
	}
	return b
}

func (*books) Signature() id.ID { return id.Of("example bank v1") }

// Apply executes a transfer if the source account has sufficient funds.
func (b *books) Apply(_ groups.ApplyContext, t transfer) *books {
	if t.Number <= b.Transfers[t.Teller] {
		b.Duplicates++
	}
	b.Transfers[t.Teller]++
	if t.From < 0 || t.From >= accounts || t.To < 0 || t.To >= accounts || b.Accounts[t.From] < t.Amount {
		return nil
	}
	b.Accounts[t.From] -= t.Amount
	b.Accounts[t.To] += t.Amount
	return nil
}

// Query returns a copy of the books.
func (b *books) Query(struct{}) *books {
	c := *b
	c.Transfers = maps.Clone(b.Transfers)
	return &c
}

func (b *books) total() (sum int64) {
	for _, a := range b.Accounts {
		sum += a
	}
	return sum
}

// audit checks that the total balance is unchanged and that no transfer was applied twice.
func (b *books) audit() error {
	if sum := b.total(); sum != accounts*openingBalance {
		return fmt.Errorf("the books add up to %d instead of %d", sum, accounts*openingBalance)
	}
	if b.Duplicates > 0 {
		return fmt.Errorf("%d transfers were applied twice", b.Duplicates)
	}
	return nil
}
