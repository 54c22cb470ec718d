package sim

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// StateMachine is the simulated state machine, a set of named registers. The command "w name value" sets a register and
// returns its previous value. The command "a name n" adds n and returns the sum. The command "s name old,new" sets a
// register only if it has the value old, and returns its previous value. A call consists of a unique number, a colon, and
// commands separated by semicolons.
type StateMachine map[string]string

// Apply applies a call and returns the result of its last command.
func (m StateMachine) Apply(call string) (result string) {
	for _, cmd := range commands(call) {
		m[cmd.name], result = cmd.do(m[cmd.name])
	}
	return result
}

// command is one command on a register.
type command struct{ verb, name, arg string }

// do returns the register's new value and the result of the command.
func (c command) do(have string) (value, result string) {
	switch c.verb {
	case "w":
		return c.arg, have
	case "s":
		if old, value, _ := strings.Cut(c.arg, ","); old == have {
			return value, have
		}
		return have, have
	case "a":
		a, _ := strconv.Atoi(have)
		b, _ := strconv.Atoi(c.arg)
		sum := strconv.Itoa(a + b)
		return sum, sum
	default:
		panic(fmt.Sprintf("command %v", c))
	}
}

// commands parses the commands of a call.
func commands(call string) (out []command) {
	_, text, _ := strings.Cut(call, ":")
	for part := range strings.SplitSeq(text, ";") {
		f := strings.Fields(part)
		out = append(out, command{f[0], f[1], f[2]})
	}
	return out
}

// Op is a client operation on one register: a call, a feed or a strong read.
type Op struct {
	ID       int // unique number of a call or feed
	Client   int
	Node     *Node
	Register string        // name of the register
	Call     string        // payload for the state machine; empty for a read
	Feed     bool          // the caller waits only until the leader has appended the call
	Start    time.Duration // virtual time
	End      time.Duration // virtual time

	Done      bool // the operation has completed
	OK        bool // the operation took effect; Result is valid unless NoResult is set
	NoResult  bool
	Unknown   bool // the operation may have taken effect
	Acked     bool // the leader has appended the feed
	Result    string
	Index     core.Index     // user index of the first command
	Term      uint64         // term in which the feed was acknowledged
	HistoryID core.HistoryID // history in which the operation took effect

	w    *World
	then func()
	call *core.Call
}

func (o *Op) String() string {
	what := cmp.Or(o.Call, "read "+o.Register)
	return fmt.Sprintf("client %d at %v: %s", o.Client, o.Node, what)
}

func (o *Op) finish() {
	o.Done, o.End = true, o.w.now
	o.w.addToDigest([]byte(o.Result), o.ID, int(o.Index))
	o.w.tracef("%v: ok=%v maybe=%v answer=%q index=%d", o, o.OK, o.Unknown, o.Result, o.Index)
	if o.w.OnOpDone != nil {
		o.w.OnOpDone(o)
	}
	if o.then != nil {
		o.w.After(0, o.then)
	}
}

func (o *Op) applied(index core.Index, out string) {
	if !o.Done {
		o.OK, o.Index, o.Result = true, index, out
		o.finish()
	}
}

func (o *Op) acked(term uint64, index core.Index) {
	if !o.Done {
		if o.w.Bugs.AckAppended {
			o.OK, o.NoResult = true, true
			o.finish()
			return
		}
		o.Unknown, o.Acked, o.Index, o.Term = true, true, index, term
		o.finish()
	}
}

func (o *Op) fail(reason core.Failure) {
	if !o.Done {
		o.Unknown = reason == core.FailedUnknown
		o.finish()
	}
}

func (o *Op) read(n *Node, ok bool) {
	if !o.Done {
		o.OK = ok
		if ok {
			o.Result, o.HistoryID = n.State[o.Register], n.Status.HistoryID
		}
		o.finish()
	}
}

// Abandon completes an operation whose node has crashed. The outcome of an abandoned call is unknown.
func (o *Op) Abandon() {
	if !o.Done {
		o.Unknown = o.Call != ""
		o.finish()
	}
}

// Submit starts a call or feed on a node. If then is not nil, it runs when the operation completes. All commands must
// use the register o.Register.
func (w *World) Submit(n *Node, o *Op, then func()) {
	o.Node, o.Start, o.w, o.then = n, w.now, w, then
	if !n.Alive {
		o.finish()
		return
	}
	n.submit(o, "")
	if w.Bugs.EarlyAck && !o.Feed && w.Rng.IntN(20) == 0 && !o.Done {
		o.OK, o.NoResult = true, true
		o.finish()
	}
}

// Read starts a strong read of a register.
func (w *World) Read(n *Node, o *Op, then func()) {
	o.Node, o.Start, o.w, o.then = n, w.now, w, then
	switch {
	case !n.Alive:
		o.finish()
	case w.Bugs.LocalRead:
		o.read(n, true)
	case !n.paused && n.leaseClock() < n.lease.Until:
		w.leaseReads++
		n.waiting = append(n.waiting, core.ReadReady{Read: &core.Read{Host: o}, OK: true, RaftIndex: n.lease.Index})
		n.serveReads()
	case n.startDirectRound(&core.Read{Host: o}):
	default:
		n.do(func() { n.eng.Read(n.clock(), &core.Read{Host: o}) })
	}
}

// AbandonOnCrash abandons an operation if its node crashes before it completes.
func (w *World) AbandonOnCrash(o *Op) {
	switch {
	case o.Done:
	case !o.Node.Alive:
		o.Abandon()
	default:
		w.After(100*time.Millisecond, func() { w.AbandonOnCrash(o) })
	}
}

// Cancel cancels a call, like a caller whose context expires.
func (w *World) Cancel(o *Op) {
	if o.call != nil && !o.Done {
		o.Node.do(func() { o.Node.eng.Cancel(o.Node.clock(), o.call) })
	}
}
