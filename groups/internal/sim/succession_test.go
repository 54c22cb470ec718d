package sim

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// succession is a group that takes over from another one on the same machines, as with groups.Predecessor. The two
// groups have a world each, and the same faults. Machines are restarted with the new program one after the other;
// clients of a machine call the group of its program.
type succession struct {
	old, new *World
	n        int // machines
	expect   int
	upgraded []bool
	down     []bool
	history  []*Op
	stopped  bool
	seq      int
	crashes  int
	rage     int        // one of so many steps of a founding is disturbed
	backup   *Beginning // there is no earlier group: the new one begins with this
	memory   bool       // the machines have no disks: a memory is lost only when all is well
	frail    bool       // one was lost since
	broken   error

	founded map[core.HistoryID]bool // histories of the new group
}

func newSuccession(seed uint64) *succession {
	net := Network{Delay: time.Millisecond, Jitter: 10 * time.Millisecond}
	s := &succession{old: New(seed, net), new: New(seed+1<<32, net), founded: make(map[core.HistoryID]bool)}
	s.n = 3 + s.old.Rng.IntN(5)
	s.expect = s.n
	s.upgraded, s.down = make([]bool, s.n), make([]bool, s.n)
	voters := 1 + s.old.Rng.IntN(5)
	for _, w := range s.worlds() {
		w.Tune = func(c *core.Config) {
			c.MaxVoters = voters
			c.Snapshots, c.ChunkBytes, c.KeepEntries, c.MaxLogEntries, c.MaxLogBytes = true, 1<<10, 10, 20, 1<<20
		}
		w.Notice = s.notice
		for i := range s.n {
			w.Disks[i] = w.newDisk()
		}
	}
	s.new.Begin, s.new.Filter = s.begin, s.ambush
	s.old.Filter = func(from, to *Node, m wire.Message) bool {
		_, ends := m.(*wire.Fence)
		return !ends || s.ambush(from, to, m)
	}
	s.rage = 2 + s.old.Rng.IntN(6)
	return s
}

// ambush does harm while the earlier group is ended and the new one founded: to the member that asked, one that
// answered, or any other.
func (s *succession) ambush(from, to *Node, m wire.Message) bool {
	switch m.(type) {
	case *wire.Fence, *wire.Promise, *wire.Accepted, *wire.Founded, *wire.Admitted:
		if rng := s.old.Rng; !s.stopped && rng.IntN(s.rage) == 0 {
			x := []*Node{from, to}[rng.IntN(2)]
			s.old.After(time.Duration(rng.IntN(60))*time.Millisecond, func() {
				if s.stopped || s.frail {
					return
				}
				switch rng.IntN(4) {
				case 0:
					if s.memory {
						return
					}
					s.crash(x.Index, false)
					s.restart(x.Index, time.Duration(50+rng.IntN(3000))*time.Millisecond)
				case 1:
					s.split()
				default:
					s.isolate(x.Index)
				}
			})
		}
	}
	return true
}

func (s *succession) worlds() []*World { return []*World{s.old, s.new} }

// run lets both worlds pass the same time.
func (s *succession) run(d time.Duration) { s.until(d, func() bool { return false }) }

func (s *succession) until(d time.Duration, cond func() bool) bool {
	for end := s.old.Now() + d; s.old.Now() < end; {
		if s.broken != nil || cond() {
			return true
		}
		s.old.Run(time.Millisecond)
		s.new.Run(time.Millisecond)
	}
	return cond()
}

func (s *succession) notice(n *Node) {
	if n.w == s.new && n.Status != nil && !n.Status.HistoryID.IsZero() {
		s.founded[n.Status.HistoryID] = true
	}
	if n.Fatal != nil && s.broken == nil {
		s.broken = fmt.Errorf("%v gave up: %w", n, n.Fatal)
	}
}

// start starts the program of a machine. The new one takes part in the earlier group unless it has the new one already.
func (s *succession) start(i int) {
	s.down[i] = false
	if s.backup != nil {
		s.new.Start(i, core.Normal, s.expect)
		return
	}
	if s.upgraded[i] && !s.new.Start(i, core.Normal, s.expect).eng.Unjoined() {
		return
	}
	s.old.Start(i, core.Normal, s.expect)
}

func (s *succession) crash(i int, silent bool) {
	if s.down[i] {
		return
	}
	s.crashes++
	s.down[i], s.frail = true, s.memory
	for _, w := range s.worlds() {
		if i < len(w.nodes) {
			w.Crash(w.nodes[i], silent)
		}
	}
}

func (s *succession) restart(i int, after time.Duration) {
	s.old.After(after, func() {
		if s.down[i] {
			s.start(i)
		}
	})
}

// cut separates machines of different parts, in both worlds.
func (s *succession) cut(part func(int) int) {
	for _, w := range s.worlds() {
		w.isolate(part, s.n)
	}
}

func (s *succession) isolate(i int) {
	s.cut(func(j int) int {
		if j == i {
			return 1
		}
		return 0
	})
}

// split makes two parts.
func (s *succession) split() {
	of := make([]int, s.n)
	for j := range of {
		of[j] = s.old.Rng.IntN(2)
	}
	s.cut(func(j int) int { return of[j] })
}

func (s *succession) heal() {
	s.old.Heal()
	s.new.Heal()
}

// begin ends the earlier group on a node for commands, and gives its state to the new one.
func (s *succession) begin(n *Node, done func(*Beginning)) {
	if s.backup != nil {
		done(s.backup)
		return
	}
	o := s.old.nodes[n.Index]
	o.do(func() { o.eng.Fence(o.clock()) })
	var wait func()
	wait = func() {
		if !n.Alive || !o.Alive {
			return
		}
		if o.Status == nil || !o.Status.Fenced {
			s.new.After(20*time.Millisecond, wait)
			return
		}
		read := &Op{Name: "x"}
		s.old.Read(o, read, func() {
			switch {
			case !o.Alive || !n.Alive:
			case !read.OK:
				s.new.After(time.Second, func() { done(nil) })
			default:
				g := o.Status.HistoryID
				b := &Beginning{ID: GroupID.Derive(g[:], binary.BigEndian.AppendUint64(nil, uint64(len(o.Log)))), State: o.State, Log: o.Log}
				c := (&snapshot{state: b.State, log: b.Log}).clone()
				b.State, b.Log = c.state, c.log
				s.new.After(time.Millisecond, func() { done(b) })
			}
		})
	}
	wait()
}

// client runs one operation after the other, each on any machine.
func (s *succession) client(c int) {
	if s.stopped {
		return
	}
	rng := s.old.Rng
	i := rng.IntN(s.n)
	w := s.old
	if s.upgraded[i] {
		w = s.new
	}
	next := func() { s.old.After(time.Duration(1+rng.IntN(300))*time.Millisecond, func() { s.client(c) }) }
	if i >= len(w.nodes) || s.down[i] || !w.nodes[i].Alive {
		next()
		return
	}
	o := &Op{Client: c, Name: []string{"x", "y"}[rng.IntN(2)]}
	s.history = append(s.history, o)
	then := func() {
		if n := o.Node; o.Call == "" && w == s.old && n.Status != nil && n.Status.Fenced {
			o.OK = false // as groups.ErrReplaced says
		}
		next()
	}
	if rng.IntN(4) == 0 {
		w.Read(w.nodes[i], o, then)
	} else {
		s.seq++
		o.ID, o.Call = s.seq, fmt.Sprintf("%d:a %s %d", s.seq, o.Name, 1+rng.IntN(9))
		w.Submit(w.nodes[i], o, then)
	}
	w.Mourn(o)
}

// well reports whether machines without disks can spare one: all are in the groups that they should be in, which have
// three voters.
func (s *succession) well() bool {
	if slices.Contains(s.down, true) || len(s.old.cut) > 0 {
		return false
	}
	for _, w := range s.worlds() {
		for _, n := range w.nodes {
			first := w.nodes[0].Status
			if n.paused || n.Status == nil || first == nil || n.Status.HistoryID != first.HistoryID || len(n.Status.Members) != len(first.Members) {
				return false
			}
			if len(n.Status.Members) > 0 && (len(n.Status.Members) < len(w.nodes) || n.Status.Voters < min(3, len(w.nodes))) {
				return false
			}
		}
	}
	s.frail = false
	return true
}

// fault does harm to machines. Of those with disks any number may lose their power at any time.
func (s *succession) fault() {
	rng := s.old.Rng
	if s.memory && !s.well() {
		s.heal()
		return
	}
	i := rng.IntN(s.n)
	switch rng.IntN(9) {
	case 0, 1:
		s.crash(i, rng.IntN(3) == 0)
		s.restart(i, time.Duration(50+rng.IntN(15000))*time.Millisecond)
	case 2: // power loss: some come back much later
		if s.memory {
			return
		}
		for j := range s.n {
			s.crash(j, false)
			s.restart(j, time.Duration(50+rng.IntN(2)*rng.IntN(25000))*time.Millisecond)
		}
	case 3: // one against the rest
		s.isolate(i)
	case 4:
		s.split()
	case 5:
		d := time.Duration(50+rng.IntN(9000)) * time.Millisecond
		for _, w := range s.worlds() {
			if i < len(w.nodes) {
				w.nodes[i].Pause(d)
			}
		}
	default:
		s.heal()
	}
}

// whole reports whether all machines are in one new group and have applied the same.
func (s *succession) whole() bool {
	if len(s.new.nodes) < s.n || !s.new.Whole() {
		return false
	}
	for _, o := range s.history {
		if !o.Done {
			return false
		}
	}
	for _, n := range s.new.nodes {
		if len(n.Log) != len(s.new.nodes[0].Log) {
			return false
		}
	}
	return true
}

func (s *succession) play() error {
	rng := s.old.Rng
	for i := range s.n {
		s.upgraded[i] = s.backup != nil
		s.start(i)
	}
	if s.backup == nil && !s.until(40*time.Second, s.old.Whole) {
		return fmt.Errorf("the earlier group did not form: %v", s.describe())
	}
	for c := range 3 {
		s.client(c)
	}
	s.run(time.Duration(rng.IntN(5000)) * time.Millisecond)
	for i := 0; i < s.n && s.backup == nil; i++ {
		if s.memory {
			s.heal()
			if !s.until(120*time.Second, s.well) {
				return fmt.Errorf("not well: %v", s.describe())
			}
		}
		s.crash(i, rng.IntN(3) == 0)
		s.upgraded[i] = true
		s.run(time.Duration(rng.IntN(2000)) * time.Millisecond)
		if s.down[i] {
			s.start(i)
		}
		for range rng.IntN(6) {
			s.run(time.Duration(100+rng.IntN(4000)) * time.Millisecond)
			s.fault()
		}
	}
	for range 5 + rng.IntN(10) {
		s.run(time.Duration(100+rng.IntN(6000)) * time.Millisecond)
		s.fault()
	}
	s.stopped = true
	s.heal()
	for i := range s.n {
		if s.down[i] {
			s.start(i)
		}
	}
	if !s.until(180*time.Second, s.whole) {
		return fmt.Errorf("no whole group: %v", s.describe())
	}
	if s.broken != nil {
		return s.broken
	}
	if err := outcomes(s.history, s.new.nodes); err != nil {
		return err
	}
	return witness(s.history, s.new.nodes[0].Log)
}

func (s *succession) describe() string {
	old, now := Scenario{World: s.old}, Scenario{World: s.new, History: s.history}
	return "earlier:\n" + strings.Join(old.describe(), "\n") + "\nnew:\n" + strings.Join(now.describe(), "\n")
}

// TestSuccession replaces the machine of a group whose members have disks, with faults at any time. The new group has
// all that either has acknowledged, once, and the two together are linearizable.
func TestSuccession(t *testing.T) {
	testSuccession(t, func(*succession) {})
}

// TestSuccessionInMemory is the same without disks: one machine at a time loses its memory.
func TestSuccessionInMemory(t *testing.T) { testSuccession(t, (*succession).withoutDisks) }

func (s *succession) withoutDisks() {
	s.memory = true
	one := s.old.Rng.IntN(2) == 0
	for _, w := range s.worlds() {
		clear(w.Disks)
		w.OneHost = one
		tune := w.Tune
		w.Tune = func(c *core.Config) {
			tune(c)
			c.MaxVoters = max(c.MaxVoters, 3)
		}
	}
}

// TestBeginnings has members found groups that begin with a state, with faults at any time.
func TestBeginnings(t *testing.T) { testSuccession(t, (*succession).withBackup) }

// TestBeginningsInMemory is the same without disks.
func TestBeginningsInMemory(t *testing.T) {
	testSuccession(t, func(s *succession) {
		s.withBackup()
		s.withoutDisks()
	})
}

func (s *succession) withBackup() {
	first := &Op{ID: 0, Name: "x", Call: "0:a x 5", Done: true, OK: true, Out: "5", Index: 1, Node: new(Node)}
	s.history = append(s.history, first)
	s.backup = &Beginning{ID: id.Of("backup"), State: Machine{"x": "5"}, Log: []Entry{{Index: 1, Term: 1, Cmd: first.Call}}}
}

func testSuccession(t *testing.T, with func(*succession)) {
	crashes, done, twice, n := 0, 0, 0, max(*seeds/3, int(sample(20)))
	for seed := *first; seed < *first+uint64(n); seed++ {
		cryptotest.SetGlobalRandom(t, seed)
		s := newSuccession(seed)
		with(s)
		if *trace {
			s.old.Keep()
			s.new.Keep()
		}
		err := s.play()
		crashes += s.crashes
		for _, o := range s.history {
			if o.OK {
				done++
			}
		}
		if len(s.founded) > 1 {
			twice++
		}
		if *trace {
			lines := []string{}
			for _, l := range s.old.Trace() {
				lines = append(lines, l+"   (earlier)")
			}
			lines = append(lines, s.new.Trace()...)
			slices.SortStableFunc(lines, func(a, b string) int { return strings.Compare(a[:10], b[:10]) })
			t.Log("\n" + strings.Join(lines, "\n"))
		}
		if err != nil {
			t.Fatalf("seed %d: %.6000v\nrun again: go test ./groups/internal/sim -run %s -sim.first=%d -sim.seeds=1 -sim.trace -v", seed, err, t.Name(), seed)
		}
	}
	t.Logf("%d seeds: %d operations, %d crashes, %d times more than one history began", n, done, crashes, twice)
	if manySeeds() && (done < 4*n || crashes < n/2) {
		t.Errorf("%d operations, %d crashes", done, crashes)
	}
}
