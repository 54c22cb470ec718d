package demo

import (
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
)

// add is the command of the demo's state machine. It adds an amount on behalf of the named process.
type add struct {
	By     string
	Amount int64
}

// tally is the result of commands and queries. It holds the overall sum and the sum of one process.
type tally struct {
	Total int64
	Of    int64
}

// ledger is the demo's state machine. It keeps a sum for each process, so that the audit can check the acknowledged
// commands of each process separately.
type ledger struct {
	total int64
	by    map[string]int64
}

func newLedger() *ledger { return &ledger{by: make(map[string]int64)} }

func (*ledger) Signature() id.ID { return id.Of("mosaik demo ledger v1") }

func (l *ledger) Apply(_ groups.ApplyContext, c add) tally {
	l.total += c.Amount
	l.by[c.By] += c.Amount
	return tally{Total: l.total, Of: l.by[c.By]}
}

// Query returns the tally for the named process.
func (l *ledger) Query(name string) tally {
	return tally{Total: l.total, Of: l.by[name]}
}
