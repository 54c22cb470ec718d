package core

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/cockroachdb/datadriven"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/calls"
	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// TestScripts runs the data-driven scripts in testdata. Run it with -rewrite to update the expected output.
//
//	start <name>... [preference=p] [expect=n] [inflight=n] [calls=n] [voters=n]
//	bond <a> <b> | bond all | unbond <a> <b> [closed] | crash <a> [silent]
//	pass <duration>              advance time, with ticks and immediate delivery
//	wait <duration>              advance time, without ticks or delivery
//	tick <name>...               tick the named engines once, without delivery
//	deliver [n=count] [from=a] [to=b]   deliver the oldest messages (default: all)
//	drop [from=a] [to=b]         drop messages in flight
//	lose <kind> [n=count]        drop the next messages of that kind (default: one)
//	queue                        print the messages in flight
//	submit <name> <text> [count=n] [feed] [times=n] | cancel <name> <text> | read <name> <text>
//	hold <name> | release <name> pause or resume the state machine
//	leave <name> | stop <name>
//	status | done | log | messages [kind=k]
//	sent [before]                print the messages since the last sent, except hellos, heartbeats and
//	                             acknowledgments; with before, discard them instead
//
// start also accepts the options leases, merges and snapshots. merges names a merge policy, and snapshots limits logs to four entries.
func TestScripts(t *testing.T) {
	files, err := os.ReadDir("testdata")
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		if f.IsDir() {
			continue // for example rapid, which stores the failures of property tests
		}
		t.Run(f.Name(), func(t *testing.T) {
			cryptotest.SetGlobalRandom(t, 1) // makes raft's election timeouts deterministic
			s := &script{cluster: newCluster(), calls: make(map[string]*Call), kinds: make(map[string]int)}
			s.onMessage = func(m wire.Message) { s.kinds[kindOf(m)]++ }
			s.onSend = s.recordSent
			s.lost = make(map[string]int)
			s.drop = func(m wire.Message) bool {
				s.lost[kindOf(m)]--
				return s.lost[kindOf(m)] >= 0
			}
			datadriven.RunTest(t, filepath.Join("testdata", f.Name()), s.run)
		})
	}
}

type script struct {
	*cluster
	calls map[string]*Call
	kinds map[string]int
	sent  []string
	lost  map[string]int // number of messages to drop, by kind
}

// recordSent records a message for the sent command, unless it is a hello, a heartbeat or an acknowledgment.
func (s *script) recordSent(from *testNode, e Envelope) {
	to, text := s.byPeer(e.To), kindOf(e.Message)
	switch m := e.Message.(type) {
	case *wire.Hello:
		return
	case *wire.Raft:
		switch m.Msg.GetType() {
		case raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp, raftpb.MsgAppResp:
			return
		case raftpb.MsgApp:
			if len(m.Msg.Entries) == 0 {
				return
			}
			for i, n := 0, 0; i < len(m.Msg.Entries); i += n {
				what := describeEntry(m.Msg.Entries[i])
				for n = 1; i+n < len(m.Msg.Entries) && describeEntry(m.Msg.Entries[i+n]) == what; n++ {
				}
				text += " " + what
				if n > 1 {
					text += fmt.Sprintf("*%d", n)
				}
			}
		}
	case *wire.Verdict:
		text += [...]string{wire.Granted: " granted", wire.Booked: " booked", wire.Busy: " busy", wire.Moved: " moved"}[m.Verdict]
	case *wire.LogReport:
		if m.Refused {
			text += " refused"
		}
	}
	s.sent = append(s.sent, fmt.Sprintf("%s -> %s %s", from.name, to.name, text))
}

// describeEntry returns a short description of a log entry.
func describeEntry(e *raftpb.Entry) string {
	switch {
	case e.GetType() == raftpb.EntryConfChangeV2:
		op, err := changeOf(e)
		if err != nil {
			return err.Error()
		}
		return map[member.OpKind]string{member.Add: "(add)", member.Promote: "(promote)", member.Demote: "(demote)", member.Remove: "(remove)"}[op.Kind]
	case len(e.Data) == 0:
		return "(empty)"
	case isControl(e.Data):
		if e.Data[1] == controlMarker {
			return map[byte]string{markerTake: "(marker)", markerRoot: "(root)"}[e.Data[2]]
		}
		return map[byte]string{genesis.Freeze: "(freeze)", genesis.Thaw: "(thaw)", genesis.Absorb: "(absorb)", genesis.Dissolve: "(dissolve)", controlPolicy: "(policy)", controlFence: "(fence)"}[e.Data[1]]
	default:
		n := 0
		_ = calls.EachItem(e.Data, func(uint64, int) {}, func(uint64, int, []byte) { n++ })
		return fmt.Sprintf("(%d calls)", n)
	}
}

func kindOf(m wire.Message) string {
	if r, ok := m.(*wire.Raft); ok {
		return r.Msg.GetType().String()
	}
	return strings.TrimPrefix(fmt.Sprintf("%T", m), "*wire.")
}

// names returns the positional arguments.
func names(d *datadriven.TestData) (out []string) {
	for _, a := range d.CmdArgs {
		if len(a.Vals) == 0 {
			out = append(out, a.Key)
		}
	}
	return out
}

func number(t *testing.T, d *datadriven.TestData, key string, or int) int {
	if d.HasArg(key) {
		d.ScanArgs(t, key, &or)
	}
	return or
}

func (s *script) run(t *testing.T, d *datadriven.TestData) string {
	arg := names(d)
	var from, to string
	d.MaybeScanArgs(t, "from", &from)
	d.MaybeScanArgs(t, "to", &to)
	between := func(p packet) bool {
		return (from == "" || p.from.name == from) && (to == "" || p.to.name == to)
	}
	switch d.Cmd {
	case "start":
		for _, name := range arg {
			if name == "leases" || name == "merges" || name == "snapshots" {
				continue
			}
			s.start(name, func(c *Config) {
				c.Expect = number(t, d, "expect", 1)
				c.MaxInflight = number(t, d, "inflight", c.MaxInflight)
				c.MaxPendingCalls = number(t, d, "calls", c.MaxPendingCalls)
				c.MaxVoters = number(t, d, "voters", c.MaxVoters)
				c.NamesMergePolicy = slices.Contains(arg, "merges")
				if slices.Contains(arg, "leases") {
					c.LeaseClock, c.LeaseError = func() time.Duration { return s.now + time.Hour }, 10*time.Millisecond
				}
				if slices.Contains(arg, "snapshots") {
					c.Snapshots, c.ChunkBytes, c.KeepEntries, c.MaxLogEntries, c.MaxLogBytes = true, 1<<10, 2, 4, 1<<20
				}
				var p string
				d.MaybeScanArgs(t, "preference", &p)
				c.Preference = map[string]Preference{"": Normal, "reluctant": Reluctant, "observer": Observer}[p]
			})
		}
	case "bond":
		if arg[0] == "all" {
			s.bondAll()
		} else {
			s.bond(s.node(arg[0]), s.node(arg[1]))
		}
	case "unbond":
		s.unbond(s.node(arg[0]), s.node(arg[1]), slices.Contains(arg, "closed"))
	case "crash":
		s.crash(s.node(arg[0]), !slices.Contains(arg, "silent"))
	case "pass":
		d, err := time.ParseDuration(arg[0])
		if err != nil {
			t.Fatal(err)
		}
		s.advance(d)
	case "wait":
		d, err := time.ParseDuration(arg[0])
		if err != nil {
			t.Fatal(err)
		}
		s.sleep(d)
	case "tick":
		s.now += testTick
		for _, name := range arg {
			s.node(name).eng.Tick(s.now)
			s.node(name).flush()
		}
	case "deliver":
		for n := number(t, d, "n", 10_000); n > 0; n-- {
			i := slices.IndexFunc(s.queue, between)
			if i < 0 {
				break
			}
			p := s.queue[i]
			s.queue = slices.Delete(s.queue, i, i+1)
			p.receive()
			p.to.flush()
		}
	case "lose":
		s.lost = map[string]int{arg[0]: number(t, d, "n", 1)}
	case "drop":
		s.queue = slices.DeleteFunc(s.queue, between)
	case "queue":
		var b strings.Builder
		for _, p := range s.queue {
			fmt.Fprintf(&b, "%s -> %s %s\n", p.from.name, p.to.name, kindOf(p.m))
		}
		return b.String()
	case "submit":
		for i := range number(t, d, "times", 1) {
			text := arg[1]
			if i > 0 {
				text = fmt.Sprint(arg[1], ".", i+1)
			}
			s.calls[text] = s.node(arg[0]).submit(text, number(t, d, "count", 1), slices.Contains(arg, "feed"))
		}
	case "cancel":
		s.node(arg[0]).eng.Cancel(s.now, s.calls[arg[1]])
		s.node(arg[0]).flush()
	case "read":
		s.node(arg[0]).read(arg[1])
	case "hold":
		s.node(arg[0]).paused = true
	case "release":
		n := s.node(arg[0])
		n.paused = false
		n.apply()
		n.flush()
	case "leave":
		s.node(arg[0]).eng.Leave(s.now)
		s.node(arg[0]).flush()
	case "stop":
		s.node(arg[0]).eng.Stop(s.now)
		s.node(arg[0]).flush()
		s.node(arg[0]).dead = true
	case "status":
		return s.status()
	case "done":
		var b strings.Builder
		for _, n := range s.nodes {
			for _, line := range n.outcomes {
				fmt.Fprintf(&b, "%s: %s\n", n.name, line)
			}
			n.outcomes = nil
		}
		return b.String()
	case "log":
		var b strings.Builder
		for _, n := range s.nodes {
			if !n.dead {
				fmt.Fprintf(&b, "%s: %s\n", n.name, strings.Join(n.log, " "))
			}
		}
		return b.String()
	case "sent":
		var b strings.Builder
		for i, line := range s.sent {
			if slices.Contains(arg, "before") || slices.Contains(s.sent[:i], line) {
				continue
			}
			b.WriteString(line)
			if n := len(s.sent) - len(slices.DeleteFunc(slices.Clone(s.sent), func(x string) bool { return x == line })); n > 1 {
				fmt.Fprintf(&b, ", %d times", n)
			}
			b.WriteString("\n")
		}
		s.sent = nil
		return b.String()
	case "messages":
		var b strings.Builder
		for _, kind := range slices.Sorted(maps.Keys(s.kinds)) {
			fmt.Fprintf(&b, "%s %d\n", kind, s.kinds[kind])
		}
		clear(s.kinds)
		return b.String()
	default:
		t.Fatalf("unknown command %s", d.Cmd)
	}
	return ""
}

var roleNames = [...]string{"blank", "learner", "follower", "candidate", "leader"}

// status formats the status of each live engine.
func (s *script) status() string {
	var b strings.Builder
	name := make(map[string]string)
	for _, n := range s.nodes {
		name[n.peer.Short()] = n.name
	}
	for _, n := range s.nodes {
		if n.dead {
			continue
		}
		st := n.status
		fmt.Fprintf(&b, "%s: %s", n.name, roleNames[st.Role])
		if st.Online {
			b.WriteString(" online")
		}
		if len(st.Members) > 0 {
			var voters, others []string
			for _, m := range st.Members {
				label := s.byPeer(m.Peer).name
				if !m.Reachable {
					label += "?"
				}
				if m.Voter {
					voters = append(voters, label)
				} else {
					others = append(others, label)
				}
			}
			slices.Sort(voters)
			slices.Sort(others)
			fmt.Fprintf(&b, " term=%d voters=%s", st.Term, strings.Join(voters, ","))
			if len(others) > 0 {
				fmt.Fprintf(&b, " others=%s", strings.Join(others, ","))
			}
		}
		if l := s.byPeer(st.Leader); l != nil && l != n {
			fmt.Fprintf(&b, " led by %s", l.name)
		}
		if n.left {
			b.WriteString(" left")
		}
		if n.resets > 0 {
			fmt.Fprintf(&b, " resets=%d", n.resets)
		}
		if st.Reason != "" {
			reason := st.Reason
			for i, m := range st.Missing {
				reason += []string{"; missing: ", ", "}[min(i, 1)] + m.Peer.Short() + " (" + m.Reason + ")"
			}
			if st.NextStep != "" {
				reason += "; " + st.NextStep
			}
			for short, fullName := range name {
				reason = strings.ReplaceAll(reason, short, fullName)
			}
			fmt.Fprintf(&b, ": %s", reason)
		}
		b.WriteString("\n")
		if n.fatal != nil {
			fmt.Fprintf(&b, "%s failed: %v\n", n.name, n.fatal)
		}
	}
	return b.String()
}
