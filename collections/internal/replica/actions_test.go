package replica

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"math"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/bridge/grouphistory"
)

// declaredActions returns the names of the constants of type Action in the package's source files.
func declaredActions(t *testing.T) map[Action]string {
	names := make(map[Action]string)
	paths, _ := filepath.Glob("*.go")
	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			spec, ok := node.(*ast.ValueSpec)
			if !ok || len(spec.Values) == 0 || types.ExprString(spec.Type) != "Action" {
				continue
			}
			number, err := strconv.ParseUint(types.ExprString(spec.Values[0]), 10, 8)
			if err != nil {
				t.Fatalf("%s must have a literal number: %v", spec.Names[0], err)
			}
			names[Action(number)] = spec.Names[0].Name
		}
	}
	return names
}

func TestEveryActionHasRow(t *testing.T) {
	declared, sampled := declaredActions(t), make(map[Action]bool)
	for _, b := range observeActions(t) {
		sampled[b.op.Act] = true
	}
	for i, row := range actionTable {
		act := Action(i)
		name, exists := declared[act]
		for place, found := range map[string]bool{"actionTable": row != actionInfo{}, "samples": sampled[act]} {
			switch {
			case exists && !found:
				t.Errorf("%s is missing from %s", name, place)
			case found && !exists:
				t.Errorf("action %d is in %s, but has no constant", act, place)
			}
		}
	}
}

// fixture is a collection in a history of its own. Its values have one byte, and are also numbers.
type fixture struct {
	*Replica
	row RowType
	now time.Duration

	// fill sets the tokens that are valid only in this history.
	job    JobRef
	reader CursorRef
	lease  uint64
}

// newFixture returns an empty collection. Its history is named after its start time.
func newFixture(kind Kind, start time.Duration) *fixture {
	f := &fixture{Replica: New(kind), now: start}
	f.row, _ = digestOf[uint8]()
	f.SetHistory(NewHistory(start.String(), nil))
	if kind == KindLog {
		f.Log().Store = memoryParts{}
	}
	f.Apply(LogPosition{1, int64(start)}, &Command{Format: LatestFormat, Do: []Op{DeclareOp(f.row, 0)}})
	return f
}

// run applies a command one second after the previous one.
func (f *fixture) run(c *Command) Result {
	f.now += time.Second
	c.Type, c.Identity = f.row.Digest(), cmp.Or(c.Identity, &Identity{Mode: ActivateOnly})
	return f.Apply(LogPosition{f.Applied().Version + 1, int64(f.now)}, c)
}

func (f *fixture) do(ops ...Op) Result { return f.run(new(NewCommand(0, ops...))) }

// fill gives the collection something that each action can change.
func (f *fixture) fill() *fixture {
	f.run(&Command{Identity: &Identity{Mode: BySource, ID: NewRecordID(BySource, "source", 0)}})
	switch f.kind {
	case KindTable:
		f.do(Op{Act: Put, Key: "a", Value: "a"}, Op{Act: Put, Key: "b", Value: "b"})
		f.lease = f.do(PutEphemeralOp(Op{Key: "e", Value: "e", TTL: int64(time.Hour)}, [ProofSize]byte{1}, 1, 0)).Token
	case KindList:
		f.do(ListOp(Insert, Last, "a"), ListOp(Insert, Last, "b"), ListOp(Insert, Last, "c"))
	case KindQueue:
		policy := DefaultPolicy
		policy.Results = ResultPolicy{TTL: time.Hour, MaxBytes: 1 << 20}
		f.do(SetPolicyOp(policy), SetScheduleOp("s", ScheduleDefinition{}), Op{Act: RegisterSchedule, Key: "s"})
		claim := func(key Text) JobRef {
			return JobRef{string(key), f.do(Op{Act: Push, Key: key, Value: "a"}, ClaimOp("node", time.Hour, 5)).Token}
		}
		f.do(CompleteOp(claim("completed")))
		f.do(FailOp(claim("failed"), "", true))
		f.job = claim("taken")
		f.do(Op{Act: Push, Key: "a", To: "p", Value: "a"}, Op{Act: Push, Key: "b", To: "q", Value: "b"})
		f.do(Op{Act: Schedule, Key: "delayed", Value: "d", TTL: int64(time.Hour)})
	case KindLog:
		f.do(AppendOp("\x01a\x01b\x01c", ""), OpenWorkersOp("w", "", 1))
		f.reader = CursorRef{"c", string(make([]byte, ProofSize)), f.History().Number()}
		f.do(AcquireCursorOp(f.reader, "node", time.Hour, 1))
	}
	return f
}

// fact names a part of a collection's state, such as {"row", "a"}.
type fact struct{ part, name string }

// facts returns the state that users can see, without the leases.
func (f *fixture) facts(t *testing.T) map[fact]string {
	all := make(map[fact]string)
	set := func(part string, name any, values ...any) { all[fact{part, fmt.Sprint(name)}] = fmt.Sprint(values...) }
	set("setting", "quota", f.quota)
	set("setting", "capacity", f.schema.Capacity)
	for s := range f.Sources(nil) {
		set("item", s.ID)
	}
	for row := range f.Freeze().Rows() {
		if f.kind == KindList {
			set("item", row.Index, row.New.Data)
		} else {
			set("row", row.Key, row.New.Data, row.Priority)
		}
	}
	switch rows := f.rows.(type) {
	case *Queue:
		set("setting", "policy", rows.Policy())
		set("setting", "paused", rows.Paused())
		for row := range rows.Ascend() {
			j := rows.Job(row.Key)
			if j.State == JobTaken {
				j.State, j.Attempts = JobReady, j.Attempts-1
			}
			set("job", row.Key, j.State, j.Attempts)
		}
		for _, j := range rows.CompletedAfter("", int64(f.now)) {
			set("item", j.Key)
		}
		for s := range rows.Schedules() {
			set("schedule", s.Name, s.ScheduleDefinition, s.Paused)
		}
	case *Log:
		set("setting", "retention", rows.KeepBytes, rows.KeepFor)
		set("setting", "unread", rows.KeepUnread)
		oldest, err := rows.Oldest(rows.Store.(memoryParts).read, int64(f.now))
		if err != nil {
			t.Fatal(err)
		}
		for offset := oldest; offset < rows.Next(); offset++ {
			set("item", offset)
		}
		for name, c := range rows.Cursors() {
			set("cursor", name, c.Reader, c.Next)
			set("position", name, c.Next)
		}
		for w := range rows.AllWorkers() {
			set("workers", w.Name, w.Next)
			set("position", w.Name, w.Unfinished())
		}
	}
	return all
}

// changedFacts returns the facts that differ, and those that only one state has.
func changedFacts(before, after map[fact]string) (changed []fact) {
	for x, old := range before {
		if value, ok := after[x]; !ok || value != old {
			changed = append(changed, x)
		}
	}
	for x := range after {
		if _, ok := before[x]; !ok {
			changed = append(changed, x)
		}
	}
	return changed
}

// sample is an operation that succeeds on a filled fixture. Its flags state the intentions that no state shows.
type sample struct {
	op    Op
	setup []Op // precedes op

	prefix   bool // op only accompanies a write
	option   bool // a handle or an administrative task sends op, and not a caller
	vacuous  bool // op counts as a success if there is nothing to change
	exposing bool // the screen of the winner does not protect the rows that op changes, because op does not name them
}

// samples returns operations for all actions that the fixture's kind supports.
func (f *fixture) samples() []sample {
	on := func(act Action, key Text) Op { return Op{Act: act, Key: key} }
	write := func(act Action, key Text) Op { return Op{Act: act, Key: key, Value: "x"} }
	now, proof := int64(f.now), [ProofSize]byte{1}
	all := []sample{
		{op: DeclareOp(f.row, 0), prefix: true},
		{op: Op{Act: Clear}, vacuous: true},
		{op: DeleteSourceOp("source", nil), vacuous: true},
		{op: SetQuotaOp(1), option: true},
		{op: SetCapacityOp(1), option: true},
		{op: SetCapacityOp(2), option: true},
		{op: ConfigureOp(false), option: true},
		{op: ConfigureOp(true), option: true},
	}
	switch f.kind {
	case KindTable:
		return append(all, []sample{
			{op: write(Put, "a")}, {op: write(Edit, "a")}, {op: Op{Act: Add, Key: "a", Value: "\x01"}}, {op: Op{Act: CheckAdds}, prefix: true},
			{op: on(Delete, "a"), vacuous: true}, {op: Op{Act: DeleteRange, Key: "a"}, vacuous: true},
			{op: GrantOp("node", time.Hour, 0, false)},
			{op: PutEphemeralOp(Op{Key: "new", Value: "x", TTL: int64(time.Hour)}, proof, 1, 0)},
			{op: UpdateEntryOp("e", "x", proof, f.lease)}, {op: ExtendEntryOp("e", proof, f.lease, time.Hour)},
			{op: RenewEntriesCommand(1, []uint64{f.lease}, time.Hour).Do[0]},
		}...)
	case KindList:
		return append(all, []sample{
			{op: ListOp(Insert, 3, "x")}, {op: ListOp(Insert, Last, "x")}, {op: ListOp(Replace, 0, "x")}, {op: ListOp(Remove, 0, "")},
			{op: SwapOp(0, 1)}, {op: ListOp(Truncate, 1, ""), vacuous: true}, {op: Op{Act: Peek}, prefix: true},
		}...)
	case KindQueue:
		s, _ := f.Queue().Schedule("s")
		policy := f.Queue().Policy()
		policy.MaxAttempts++
		return append(all, []sample{
			{op: write(Push, "a")}, {op: write(Schedule, "a")}, {op: write(Enqueue, "a")}, {op: write(SetValue, "a")}, {op: on(SetPriority, "a")},
			{op: Op{Act: PopMin}, exposing: true}, {op: Op{Act: PopMax}, exposing: true},
			{op: on(Delete, "a"), vacuous: true}, {op: Op{Act: DeleteRange, Key: "p"}, vacuous: true},
			{op: Op{Act: Activate}, prefix: true}, {op: Op{Act: SetTrace}, prefix: true}, {op: Op{Act: NumberJobs}, prefix: true},
			{op: ClaimOp("node", time.Hour, 5)}, {op: ClaimOp("", 0, 1)}, {op: CompleteOp(f.job)}, {op: FailOp(f.job, "", false)},
			{op: ExtendOp(f.job, time.Hour)}, {op: DetachOp(f.job, time.Hour, "")}, {op: ReleaseOp(f.job, 0)}, {op: ReleaseUntriedOp(f.job, 0)},
			{op: on(Retry, "failed")}, {op: on(RetryJob, "failed")}, {op: Op{Act: RetryDelayed}, vacuous: true},
			{op: FailedJobsOp(RetryFailed, math.MaxInt64), vacuous: true}, {op: FailedJobsOp(PurgeFailed, math.MaxInt64), vacuous: true, exposing: true},
			{op: PurgeJobsOp(JobReady), vacuous: true}, {op: Op{Act: PurgeCompleted}, vacuous: true},
			{op: SetPolicyOp(policy)}, {op: PauseOp(true)},
			{op: on(RegisterSchedule, "other")}, {op: TickOp("s", now)}, {op: s.TickCommand(f.Schema(), now).Do[0]},
			{op: SetScheduleOp("s", ScheduleDefinition{CatchUp: 1})},
			{op: PauseScheduleOp("s", true), vacuous: true}, {op: on(DeleteSchedule, "s"), vacuous: true},
		}...)
	default:
		history, batch := f.History().Number(), BatchDelivery(f.reader, Unit{Range: Range{1, 2}})
		return append(all, []sample{
			{op: AppendOp("\x01x", "")}, {op: AppendIfOp(4, "\x01x", "")},
			{op: TrimOp(2, history)}, {op: rewritePartOp(1, history, 0, nil)},
			{op: SetRetentionOp(-1, 1, true)}, {op: SetRetentionOp(-1, 1, false), option: true},
			{op: SetKeepUnreadOp(false, true), setup: []Op{SetKeepUnreadOp(true, true), SetRetentionOp(-1, 1, true)}, vacuous: true},
			{op: SetKeepUnreadOp(true, false), option: true},
			{op: AcquireCursorOp(f.reader, "other", time.Hour, 1)}, {op: ReleaseCursorOp(f.reader)}, {op: batch.PrepareOp(), prefix: true},
			{op: CommitCursorOp(f.reader, 1, 0)}, {op: SeekOp(SeekCursor, "c", 3, false)}, {op: on(DeleteCursor, "c"), vacuous: true},
			{op: OpenWorkersOp("other", "", 1), option: true},
			{op: ClaimItemsOp("w", "node", &ClaimRequest{Leases: []time.Duration{time.Hour}})},
			{op: SeekOp(SeekWorkers, "w", 3, false), vacuous: true}, {op: on(DeleteWorkers, "w"), vacuous: true},
		}...)
	}
}

// behavior is what a sample does. It is derived from the state before and after the sample, and never from actionTable.
type behavior struct {
	sample
	kind Kind

	write      bool // it changes users' data
	row        bool // it changes the row with its key
	stores     bool // its value replaces a row or an element
	takes      bool // each repetition returns another item
	positional bool // only lists support it, and it changes existing elements
	sweeps     bool // it changes data that it does not name, also in another history
	clears     bool // it removes rows that it does not name
	part       fact // the setting that it changes, or only the part if its key is the name
}

// observe applies a sample to its fixture, and to the fixture of another history.
func observe(t *testing.T, kind Kind, s sample) behavior {
	own, foreign := newFixture(kind, time.Hour).fill(), newFixture(kind, 2*time.Hour).fill()
	own.do(s.setup...)
	foreign.do(s.setup...)
	before, foreignBefore := own.facts(t), foreign.facts(t)
	first := own.do(s.op)
	if first.Problem != None {
		t.Fatalf("%+v fails with problem %d", s.op, first.Problem)
	}
	foreign.do(s.op)
	after, second := own.facts(t), own.do(s.op)
	portable := !maps.Equal(foreignBefore, foreign.facts(t))
	b := behavior{sample: s, kind: kind}
	for _, x := range changedFacts(before, after) {
		_, existed := before[x]
		value, exists := after[x]
		named := x.name == string(s.op.Key) && s.op.Act != DeleteRange
		b.write = b.write || (x.part != "cursor" && x.part != "workers" && !s.option)
		b.stores = b.stores || (s.op.Value != "" && strings.HasPrefix(value, string(s.op.Value)) && (existed || x.part == "row"))
		switch {
		case x.part == "setting":
			b.part = x
		case x.part == "schedule", x.part == "cursor", x.part == "workers":
			if named {
				b.part = fact{part: x.part}
			}
		case x.part == "position":
			b.sweeps = b.sweeps || (portable && existed && exists)
		case named && x.part != "item":
			b.row = b.row || x.part == "row" || portable
		default:
			b.sweeps = b.sweeps || (portable && existed)
			b.clears = b.clears || (x.part == "row" && !exists && !s.exposing)
		}
	}
	b.takes = !b.row && !b.stores && first.OK && second.OK && (first.Value != second.Value || first.Key != second.Key)
	return b
}

// observeActions returns the behavior of all samples.
func observeActions(t *testing.T) (all []behavior) {
	sweeping, beyondLists := make(map[Action]bool), make(map[Action]bool)
	for _, kind := range []Kind{KindTable, KindList, KindQueue, KindLog} {
		for _, s := range newFixture(kind, time.Hour).fill().samples() {
			b := observe(t, kind, s)
			all = append(all, b)
			sweeping[s.op.Act] = sweeping[s.op.Act] || b.sweeps
			beyondLists[s.op.Act] = beyondLists[s.op.Act] || kind != KindList
		}
	}
	for i := range all {
		b := &all[i]
		b.sweeps = sweeping[b.op.Act] // the screen does not know the state, so it assumes the worst
		b.positional = b.sweeps && !beyondLists[b.op.Act]
	}
	return all
}

// withKey returns the operation with another key. For a DeleteRange, the range holds only that key.
func (b *behavior) withKey(key Text) Op {
	op := b.op
	op.Key = key
	if op.Act == DeleteRange {
		op.To = key + "\x00"
	}
	return op
}

// mustDrop is the reference model of a screen that has observed one operation after a recovery.
func mustDrop(winner, loser *behavior, sameKey bool) bool {
	deletesKey := func(b *behavior) bool { return b.op.Act == DeleteRange && b.kind == KindTable }
	switch {
	case loser.op.Act == Declare:
		return false
	case loser.takes, loser.op.Act == Configure, winner.op == ConfigureOp(true):
		return true
	case loser.positional:
		return winner.write || winner.op.Act == Configure
	case sameKey && loser.part != fact{} && loser.part == winner.part:
		return loser.op != winner.op
	case deletesKey(loser):
		return sameKey && winner.row
	case loser.sweeps:
		return winner.write
	case !loser.row:
		return false
	case deletesKey(winner):
		return sameKey
	default:
		return winner.clears || (sameKey && winner.row && (winner.op.Act != Add || loser.op.Act != Add))
	}
}

// The screen drops an operation exactly if what it does conflicts with what the winner's operation does.
func TestScreenMatchesBehavior(t *testing.T) {
	names, all := declaredActions(t), observeActions(t)
	for _, loser := range all {
		name, kind := names[loser.op.Act], loser.kind
		for unaligned, want := range map[bool]bool{false: loser.takes, true: loser.takes || loser.positional} {
			s := &Screen{Kind: kind}
			if unaligned {
				s.Unalign()
			}
			if got := dropsAfter(s, nil, loser.op); got != want {
				t.Errorf("kind %d, unaligned is %v: %s is dropped without a recovery: %v, want %v", kind, unaligned, name, got, want)
			}
		}
		var dropsAny bool
		for _, winner := range all {
			if winner.kind != kind {
				continue
			}
			for _, key := range []Text{"j", "k", "l"} {
				got := dropsAfter(&Screen{Kind: kind, AfterRecovery: true}, []Op{winner.withKey(key)}, loser.withKey("k"))
				if want := mustDrop(&winner, &loser, key == "k"); got != want {
					t.Errorf("kind %d: %s of k is dropped after %s of %s: %v, want %v", kind, name, names[winner.op.Act], key, got, want)
				}
				dropsAny = dropsAny || (got && winner.op != ConfigureOp(true))
			}
		}
		s := &Screen{Kind: kind, AfterRecovery: true}
		s.Observe(new(NewCommand(0, loser.op)))
		s.Observe(nil)
		if got, want := dropsAfter(s, nil, loser.op), dropsAny || (loser.part != fact{}); got != want {
			t.Errorf("kind %d: %s is dropped after unknown commands: %v, want %v", kind, name, got, want)
		}
	}
}

// A command counts as a successful write exactly if it changes users' data.
func TestEffectMatchesBehavior(t *testing.T) {
	names := declaredActions(t)
	for _, b := range observeActions(t) {
		name := fmt.Sprintf("%s in kind %d", names[b.op.Act], b.kind)
		for state, f := range map[string]*fixture{"filled": newFixture(b.kind, time.Hour).fill(), "empty": newFixture(b.kind, time.Hour)} {
			f.do(b.setup...)
			before, c := f.facts(t), NewCommand(0, b.op)
			res, want := f.run(&c), grouphistory.EffectWrite
			switch {
			case !b.write:
				want = grouphistory.EffectNoWrite
			case maps.Equal(before, f.facts(t)) && !b.vacuous:
				want = grouphistory.EffectFailed
			}
			if got := c.Effect(&res, false); got != want {
				t.Errorf("%s has effect %d on the %s collection, want %d", name, got, state, want)
			}
		}
		if got := new(NewCommand(0, b.op, Op{Act: Clear})).isWrite(false); got != (b.write || b.prefix) {
			t.Errorf("a write that follows %s counts as a write: %v", name, got)
		}
		if got := b.op.Act.ReplacesValue(); got != b.stores {
			t.Errorf("%s: ReplacesValue is %v", name, got)
		}
	}
}

// Two commands of the winner protect exactly what one of them protects. Settings are the exception, because only their latest change
// counts.
func TestScreenCombinesCommands(t *testing.T) {
	names, all := declaredActions(t), observeActions(t)
	for _, first := range all {
		for _, second := range all {
			if second.kind != first.kind {
				continue
			}
			s := Screen{Kind: first.kind, AfterRecovery: true}
			dropsAfter(&s, []Op{first.withKey("k"), second.withKey("k")}, DeclareOp(RowType{}, 0))
			for _, loser := range all {
				if loser.kind != first.kind || loser.part != (fact{}) {
					continue
				}
				own := s // Filter changes the screen
				want := mustDrop(&first, &loser, true) || mustDrop(&second, &loser, true)
				if got := dropsAfter(&own, nil, loser.withKey("k")); got != want {
					t.Fatalf("%s is dropped after %s and %s: %v", names[loser.op.Act], names[first.op.Act], names[second.op.Act], got)
				}
			}
		}
	}
}
