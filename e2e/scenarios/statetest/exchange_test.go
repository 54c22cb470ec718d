package statetest

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"
	_ "time/tzdata"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
)

// trader is like uuid.NullUUID, which cannot decode its zero value. Nor can it decode the name "bad".
type trader struct{ name string }

func (t trader) MarshalBinary() ([]byte, error) { return []byte(t.name), nil }

func (t *trader) UnmarshalBinary(src []byte) error {
	if len(src) == 0 || string(src) == "bad" {
		return errors.New("invalid trader")
	}
	t.name = string(src)
	return nil
}

type order struct {
	Open       int
	Trader     trader
	Due        time.Time
	Fees       *fees
	Prev, Next *order
}

type fees struct{ Percent int }

// defaultFees is shared by new orders, but not by restored ones.
var defaultFees = &fees{1}

var berlin, _ = time.LoadLocation("Europe/Berlin")

type trie struct{ Next map[byte]*trie }

type phase interface{ isPhase() }

type auction struct{ Best int }

func (auction) isPhase() {}

// exchange has each order in an index with binary keys, and in a doubly linked list.
type exchange struct {
	groups.Snapshots
	state struct {
		ByKey  map[string]*order
		Newest *order
		Words  trie
		Phases []phase
	}
}

func newExchange() *exchange {
	e := new(exchange)
	e.state.ByKey = map[string]*order{}
	e.Snapshots = groups.SnapshotsOf(&e.state, codec.WithUnion(codec.Member[phase, auction](0)))
	return e
}

// command does nothing if it is zero.
type command struct {
	Key    []byte
	Trader string
	Open   int
	Fill   int // also renews the order for a month
	Word   string
	Skew   bool // makes Apply depend on the member
}

func (*exchange) Signature() id.ID { return id.Of("exchange") }

var skew atomic.Int64

func (e *exchange) Apply(_ groups.ApplyContext, c command) string {
	s := &e.state
	switch o := s.ByKey[string(c.Key)]; {
	case c.Open > 0:
		o = &order{c.Open, trader{c.Trader}, time.Date(2027, time.March, 1, 0, 0, 0, 0, berlin), defaultFees, s.Newest, nil}
		if s.Newest != nil {
			s.Newest.Next = o
		}
		s.ByKey[string(c.Key)], s.Newest, s.Phases = o, o, append(s.Phases, nil, auction{c.Open})
	case c.Fill > 0 && o != nil:
		o.Open, o.Due, o.Trader = o.Open-c.Fill, o.Due.AddDate(0, 1, 0), trader{c.Trader}
	case c.Skew:
		o.Open += int(skew.Add(1))
	}
	at := &s.Words
	for _, b := range []byte(c.Word) {
		if at.Next[b] == nil {
			at.Next = map[byte]*trie{b: {}}
		}
		at = at.Next[b]
	}
	return ""
}

// Query lists the orders from the newest, and gives the length of the word that consists of the letter a.
func (e *exchange) Query(struct{}) (text string) {
	for o := e.state.Newest; o != nil; o = o.Prev {
		text += fmt.Sprintf("%d %q %s, ", o.Open, o.Trader.name, o.Due.In(berlin).Format("Jan 2 15:04"))
	}
	length := 0
	for at := e.state.Words.Next['a']; at != nil; at = at.Next['a'] {
		length++
	}
	return fmt.Sprint(text, length)
}
