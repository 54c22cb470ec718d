package main

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"

	bolt "go.etcd.io/bbolt"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
)

const (
	bank    = "bank" // the only account that may be overdrawn
	maxName = 64     // bytes in the name of an account
)

var (
	errInvalid = errors.New("a transfer needs a positive amount and two different accounts with names of 1 to 64 bytes")
	errFunds   = errors.New("insufficient funds")
)

// transfer is the command that moves money between two accounts.
type transfer struct {
	From, To string
	Cents    int64
	Memo     string
}

// result is the result of a transfer or of a query.
type result struct {
	Balance int64
	Err     error
}

// ledger is the replicated state machine. Its database has a row "account/NAME" with the balance of each account, and a
// row "journal/INDEX" for each transfer that it has accepted.
type ledger struct {
	path string
	db   *bolt.DB // nil until the first write
	tx   *bolt.Tx // the write transaction in progress, or nil
}

// The group detects these methods at run time, so a misspelled method would go unnoticed.
var _ interface {
	groups.Snapshotter
	FlushState() error
	CloseState() error
} = (*ledger)(nil)

func (*ledger) Signature() id.ID { return id.Of("ledger v1") }

// Apply writes to the transaction of the current run.
func (l *ledger) Apply(ctx groups.ApplyContext, t transfer) result {
	rows, err := l.begin()
	must(err)
	if err := t.check(rows); err != nil {
		return result{Err: err} // the same on every member
	}
	entry, err := json.Marshal(t)
	must(err)
	must(rows.Put(fmt.Appendf(nil, "journal/%020d", ctx.Index), entry))
	must(add(rows, t.From, -t.Cents))
	must(add(rows, t.To, t.Cents))
	return result{Balance: balance(rows, t.From)}
}

// FlushState commits all commands of the run at once. An error fails the group on this member.
func (l *ledger) FlushState() error { return l.commit() }

// must fails the group on this member, whose database would otherwise differ from the others.
func must(err error) {
	if err != nil {
		panic(err)
	}
}

// Query returns the balance of an account. It can report an I/O error, because only this member runs the query.
func (l *ledger) Query(account string) (r result) {
	if l.db == nil {
		return r
	}
	r.Err = l.db.View(func(tx *bolt.Tx) error {
		r.Balance = balance(tx.Bucket(bucket), account)
		return nil
	})
	return r
}

// check rejects a transfer before its first write. That includes a key that is too large for bbolt, because the error of
// Put would stop every member.
func (t transfer) check(rows *bolt.Bucket) error {
	if t.Cents <= 0 || t.From == t.To || t.From == "" || t.To == "" || max(len(t.From), len(t.To)) > maxName {
		return errInvalid
	}
	var floor int64
	if t.From == bank {
		floor = -math.MaxInt64 // The balances add up to zero, so none can overflow.
	}
	if balance(rows, t.From) < floor+t.Cents {
		return errFunds
	}
	return nil
}

func balance(rows *bolt.Bucket, account string) int64 {
	cents, _ := binary.Varint(rows.Get([]byte("account/" + account))) // 0 if the row is missing
	return cents
}

func add(rows *bolt.Bucket, account string, cents int64) error {
	return rows.Put([]byte("account/"+account), binary.AppendVarint(nil, balance(rows, account)+cents))
}
