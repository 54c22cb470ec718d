package sim

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// input and output describe an operation to the linearizability checker.
type input struct {
	read bool
	do   []command
}

type output struct {
	known bool
	value string
}

// model is the sequential specification of one register.
var model = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, in, out any) (bool, any) {
		have, i, o := state.(string), in.(input), out.(output)
		result := have
		for _, c := range i.do {
			have, result = c.do(have)
		}
		return !o.known || o.value == result, have
	},
}

// Linearizable checks a history with porcupine, one register at a time. An operation with an unknown outcome may have
// taken effect at any time after its start. limit is the timeout for each register.
func Linearizable(history []*Op, limit time.Duration) porcupine.CheckResult {
	registers := make(map[string][]porcupine.Operation)
	for _, o := range history {
		x := porcupine.Operation{ClientId: o.Client, Input: input{read: o.Call == ""}, Call: int64(o.Start), Return: int64(o.End)}
		if o.Call != "" {
			x.Input = input{do: commands(o.Call)}
		}
		switch {
		case o.OK:
			x.Output = output{!o.NoResult, o.Result}
		case o.Call == "" || o.Done && !o.Unknown:
			continue // a failed read, or a call that had no effect
		default:
			x.Output, x.Return = output{}, math.MaxInt64
		}
		registers[o.Register] = append(registers[o.Register], x)
	}
	worst := porcupine.Ok
	for _, name := range slices.Sorted(maps.Keys(registers)) {
		switch porcupine.CheckOperationsTimeout(model, registers[name], limit) {
		case porcupine.Illegal:
			return porcupine.Illegal
		case porcupine.Unknown:
			worst = porcupine.Unknown
		}
	}
	return worst
}

// checker verifies invariants across nodes while a scenario runs. The invariants must hold at all times, under any
// fault.
type checker struct {
	logs    map[core.HistoryID]map[core.Index]Entry // the entry at each index, as first applied by any replica
	seen    map[*Node]seenLog                       // how much of each node's log has been compared
	leaders map[string]core.MemberID                // by history and term
	history map[*Node]core.HistoryID                // current history of each node
	members map[*Node]map[core.MemberID]bool        // members in the latest status of each node
	removed map[*Node]map[core.MemberID]bool        // members that each node has seen removed
	err     error                                   // first violation
	policyChecker
}

type seenLog struct{ epoch, entries int }

func newChecker() *checker {
	return &checker{
		logs: make(map[core.HistoryID]map[core.Index]Entry), seen: make(map[*Node]seenLog),
		leaders: make(map[string]core.MemberID), policyChecker: newPolicyChecker(),
		history: make(map[*Node]core.HistoryID),
		members: make(map[*Node]map[core.MemberID]bool), removed: make(map[*Node]map[core.MemberID]bool),
	}
}

func (c *checker) fail(format string, args ...any) {
	if c.err == nil {
		c.err = fmt.Errorf(format, args...)
	}
}

// checkStatus checks a node's new status: each term has at most one leader, and removed members never return.
func (c *checker) checkStatus(n *Node) {
	if n.Fatal != nil {
		c.fail("%v failed: %w", n, n.Fatal)
		return
	}
	st := n.Status
	if st == nil {
		return
	}
	if err := c.checkPolicy(n); err != nil {
		c.fail("%w", err)
	}
	if st.Role == core.RoleLeader {
		key := fmt.Sprintf("%x/%d", st.HistoryID, st.Term)
		if have, ok := c.leaders[key]; ok && have != st.Member {
			c.fail("two leaders in term %d: members %x and %x", st.Term, have, st.Member)
		}
		if o := n.otherLeaseHolder(); o != nil && c.leaders[key] == 0 {
			c.fail("%v leads in term %d while %v holds a lease", n, st.Term, o)
		}
		c.leaders[key] = st.Member
	}
	if c.history[n] != st.HistoryID {
		c.history[n] = st.HistoryID // a member ID that was removed in one history may be valid in another
		delete(c.removed, n)
		delete(c.members, n)
	}
	now := make(map[core.MemberID]bool)
	for _, m := range st.Members {
		now[m.ID] = true
		if c.removed[n][m.ID] {
			c.fail("%v lists the removed member %x again", n, m.ID)
		}
	}
	for id := range c.members[n] {
		if !now[id] {
			if c.removed[n] == nil {
				c.removed[n] = make(map[core.MemberID]bool)
			}
			c.removed[n][id] = true
		}
	}
	c.members[n] = now
}

// compareLogs checks the entries applied since the previous call: all nodes apply the same entry at each index, without
// gaps, and time never goes backward.
func (c *checker) compareLogs(nodes []*Node) {
	for _, n := range nodes {
		at := c.seen[n]
		if at.epoch != n.epoch {
			at = seenLog{epoch: n.epoch}
		}
		if len(n.Log) < at.entries {
			c.fail("%v has lost applied entries", n)
			return
		}
		if len(n.Log) == at.entries {
			continue
		}
		log := c.logs[n.Status.HistoryID]
		if log == nil {
			log = make(map[core.Index]Entry)
			c.logs[n.Status.HistoryID] = log
		}
		next, latest := core.Index(1), clock.Time(0)
		if at.entries > 0 {
			last := n.Log[at.entries-1]
			latest = last.Time
			next = last.Index + core.Index(len(commands(last.Cmd)))
		}
		for _, e := range n.Log[at.entries:] {
			if e.Index != next {
				c.fail("%v applied index %d, want %d", n, e.Index, next)
				return
			}
			next += core.Index(len(commands(e.Cmd)))
			if e.Time < latest {
				c.fail("%v: time goes back by %v at index %d", n, time.Duration(latest-e.Time), e.Index)
				return
			}
			latest = e.Time
			if have, ok := log[e.Index]; ok && have != e {
				c.fail("%v applied %v at index %d, others %v", n, e, e.Index, have)
				return
			}
			log[e.Index] = e
		}
		c.seen[n] = seenLog{n.epoch, len(n.Log)}
	}
}

// sameMembers checks that all nodes agree on the members and voters.
func sameMembers(nodes []*Node) error {
	for _, n := range nodes[1:] {
		if len(n.Status.Members) != len(nodes[0].Status.Members) {
			return fmt.Errorf("%v has %d members, but %v has %d", n, len(n.Status.Members), nodes[0], len(nodes[0].Status.Members))
		}
		for i, m := range n.Status.Members {
			if o := nodes[0].Status.Members[i]; o.ID != m.ID || o.Voter != m.Voter {
				return fmt.Errorf("%v has member %x, voter=%v, and %v has %x, voter=%v", n, m.ID, m.Voter, nodes[0], o.ID, o.Voter)
			}
		}
	}
	return nil
}

// checkOutcomes compares the results that callers received with the final log. Every acknowledged call is in the log
// once, no rejected call is in the log, and the calls of each node are in submission order.
func checkOutcomes(history []*Op, nodes []*Node) error {
	log := nodes[0].Log
	for _, n := range nodes {
		if len(n.Log) != len(log) || !maps.Equal(n.State, nodes[0].State) {
			return fmt.Errorf("%v has %d items and state %v, but %v has %d and %v", n, len(n.Log), n.State, nodes[0], len(log), nodes[0].State)
		}
	}
	at := make(map[int]Entry)
	var order []int
	for _, e := range log {
		number, _, _ := strings.Cut(e.Cmd, ":")
		op, err := strconv.Atoi(number)
		if err != nil {
			return fmt.Errorf("malformed item %q in the log", e.Cmd)
		}
		if have, twice := at[op]; twice {
			return fmt.Errorf("call %d is in the log twice, at %d and at %d", op, have.Index, e.Index)
		}
		at[op] = e
		order = append(order, op)
	}
	byID := make(map[int]*Op)
	for _, o := range history {
		if o.Call == "" {
			continue
		}
		byID[o.ID] = o
		e, ok := at[o.ID]
		switch {
		case o.OK && !ok:
			return fmt.Errorf("%v was acknowledged at index %d and is not in the log", o, o.Index)
		case o.OK && o.Index != 0 && e.Index != o.Index:
			return fmt.Errorf("%v was acknowledged at index %d and is at %d", o, o.Index, e.Index)
		case o.Done && !o.OK && !o.Unknown && ok:
			return fmt.Errorf("%v was rejected but is in the log at %d", o, e.Index)
		case o.Acked && ok && e.Term == o.Term && e.Index != o.Index:
			return fmt.Errorf("%v was appended at index %d in term %d and is at %d", o, o.Index, o.Term, e.Index)
		case o.Acked && !ok && o.Node.Alive && o.Node.epoch == 0 && !o.Node.Left:
			return fmt.Errorf("%v was appended and its node is alive, but it is not in the log", o)
		}
	}
	latest := make(map[*Node]int)
	for _, id := range order {
		o := byID[id]
		if o == nil {
			return fmt.Errorf("call %d in the log was never made", id)
		}
		if id < latest[o.Node] {
			return fmt.Errorf("%v comes after call %d of the same node", o, latest[o.Node])
		}
		latest[o.Node] = id
	}
	return nil
}
