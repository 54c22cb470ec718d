package replica

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// stepCommand returns a Put of the key "k" as a step of the consumer "c".
func stepCommand(typ uint64, m StepMark, name string, value Text) *Command {
	c := NewCommand(typ, Op{Act: Put, Key: "k", Value: value})
	c.Format, c.Identity = Format7, &Identity{Mode: BySource, ID: NewRecordID(BySource, name, 0), Name: "c", Step: &m}
	return &c
}

func (d *dedupTest) applyStep(m StepMark, value Text) Result {
	return d.Apply(LogPosition{d.Applied().Version + 1, int64(d.now)}, stepCommand(d.typ, m, "s", value))
}

func jobMark(n uint64, finished ...Range) StepMark {
	return StepMark{Unit: Unit{Range: Range{n, n}}, Finished: finished}
}

// format7Snapshots returns snapshots with the outcomes of steps, and with the numbers of jobs.
func format7Snapshots(t testing.TB) (all []string) {
	for _, kind := range []Kind{KindTable, KindQueue} {
		r, typ := newDeclared(kind, 0)
		for n := uint64(2); n < 5; n++ {
			c := stepCommand(typ, jobMark(n, Range{3, 3}), "s", "v")
			c.Do = append(c.Do, Op{Act: NumberJobs}, Op{Act: Push, Key: Text(fmt.Sprint(n % 2)), To: "p"})
			r.Apply(LogPosition{n, int64(n)}, c)
		}
		all = append(all, snapshotOf(t, r))
	}
	return all
}

func TestStepVerdicts(t *testing.T) {
	const restored = 1 << 32
	// mark describes the elements from first to last, which were added and delivered at a time.
	mark := func(first, last uint64, time int64, history uint64, finished ...Range) StepMark {
		return StepMark{Unit: Unit{Range{first, last}, time, time}, Batch: true, Time: time, History: history, Finished: finished}
	}
	recreated, straddling := mark(1, 4, 10, 0), mark(1, 4, 30, restored)
	recreated.Created, straddling.Unit.FirstTime = 5, 10
	for name, c := range map[string]struct {
		mark StepMark
		want string
	}{
		"unfinished":                   {mark(5, 8, 20, 0), "duplicate"},
		"new":                          {mark(9, 9, 20, 0), "applied"},
		"before the first batch":       {mark(0, 0, 10, 0), "applied"},
		"finished":                     {mark(1, 4, 10, 0), "finished"},
		"part of a finished batch":     {mark(2, 2, 10, 0), "finished"},
		"part of the latest batch":     {mark(6, 7, 20, 0), "finished"},
		"two batches":                  {mark(4, 5, 20, 0), "overlap"},
		"old and new items":            {mark(8, 9, 20, 0), "overlap"},
		"restored and unfinished":      {mark(5, 8, 20, restored), "duplicate"},
		"restored and finished":        {mark(1, 4, 10, restored), "finished"},
		"reused finished numbers":      {mark(1, 4, 30, restored), "applied"},
		"reused unfinished numbers":    {mark(5, 8, 30, restored), "applied"},
		"restored and reused numbers":  {straddling, "overlap"},
		"recreated with the same time": {recreated, "applied"},
	} {
		d := newDedupTest()
		d.applyStep(mark(1, 4, 10, 0), "")
		d.applyStep(mark(5, 8, 20, 0, Range{0, 4}), "")
		d.reload(t)
		var cmd Command
		encoded, _ := Codec().Append(nil, stepCommand(d.typ, c.mark, "s", ""))
		if err := Codec().Decode(encoded, &cmd); err != nil {
			t.Fatal(err)
		}
		res := d.Apply(LogPosition{Version: 9}, &cmd)
		got := verdict(res)
		if res.Problem == UnitFinished {
			got = "finished"
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// A late step from before a restore must not remove the outcome of a new job that has the number of a finished one.
func TestStepOfLostHistoryKeepsNewOutcomes(t *testing.T) {
	d, reused := newDedupTest(), StepMark{Unit: Unit{Range{1, 1}, 30, 30}, Time: 30, History: 1 << 32}
	d.applyStep(reused, "")
	d.applyStep(jobMark(2, Range{1, 1}), "")
	if res := d.applyStep(reused, ""); !res.Replayed {
		t.Errorf("got %+v", res)
	}
}

// checkFull expects that the target, in which job 2 has an outcome, takes job n but no further one until a job is finished.
func (d *dedupTest) checkFull(t *testing.T, n uint64, value Text) {
	t.Helper()
	if res := d.applyStep(jobMark(n), value); res.Problem != None {
		t.Fatalf("the last step has the problem %d", res.Problem)
	}
	res := d.applyStep(jobMark(n+1), "rejected")
	if row, _ := d.Table().Get("k"); res.Problem != TooManySteps || row.Value.Data != string(value) {
		t.Fatalf("the step past the limit has the problem %d and leaves %.10q", res.Problem, row.Value.Data)
	}
	if res := d.applyStep(jobMark(2), ""); !res.Replayed || res.Value.Data != string(value) {
		t.Error("a retry does not get its outcome")
	}
	if res := d.applyStep(jobMark(n+1, Range{2, 2}), value); verdict(res) != "applied" {
		t.Error("a finished job does not make room")
	}
}

// A shape changes a snapshot only in Format8, in which it survives a restore.
func TestStepShapeInSnapshots(t *testing.T) {
	apply := func(d *dedupTest, key Text, shaped, strict bool) Result {
		c := stepCommand(d.typ, jobMark(1), "s", "v")
		c.Do[0].Key = key
		if shaped {
			c.Identity.Digest = c.StepShape()
		}
		if strict {
			c.Identity.SetStrict()
		}
		c.Format = c.storedFormat()
		return d.Apply(LogPosition{d.Applied().Version + 1, int64(d.now)}, c)
	}
	released := newDedupTest()
	apply(released, "a", false, false)
	for strict, afterRestore := range map[bool]StepChange{false: SameStep, true: OtherKeys} {
		d := newDedupTest()
		apply(d, "a", true, strict)
		saved := snapshotOf(t, d.Replica)
		if (saved != snapshotOf(t, released.Replica)) != strict {
			t.Errorf("strict is %v: wrong snapshot", strict)
		}
		if got, old := apply(d, "b", true, strict), apply(d, "b", false, false); got.StepChange != OtherKeys || old.StepChange != SameStep {
			t.Errorf("strict is %v: got %+v, and %+v without a shape", strict, got, old)
		}
		if err := d.Restore(strings.NewReader(saved)); err != nil {
			t.Fatal(err)
		}
		if got := apply(d, "b", true, strict); got.StepChange != afterRestore || !got.Replayed {
			t.Errorf("strict is %v: got %+v after a restore", strict, got)
		}
	}
}

func TestStepOutcomeLimit(t *testing.T) {
	tier.Need(t, tier.Long, "it stores a million outcomes")
	d := newDedupTest()
	for n := uint64(1); n < MaxStepOutcomes; n++ {
		d.applyStep(jobMark(n), "v")
	}
	d.checkFull(t, MaxStepOutcomes, "v")
}

func TestStepByteLimit(t *testing.T) {
	const size = 1 << 20
	d, value := newDedupTest(), Text(strings.Repeat("v", size))
	last := tier.Pick[uint64](3, 3, MaxStepBytes/size)
	d.put(ByKey, "first", 0, string(value)) // the outcome of a Put has the previous value
	d.dedup.steps.bytes = MaxStepBytes - int(last)*size
	for n := uint64(1); n < last; n++ {
		d.applyStep(jobMark(n), value)
	}
	d.checkFull(t, last, value)
}

// Under all operations and across snapshots, a job keeps its number, and the finished ranges hold exactly the jobs that are gone.
func TestJobNumbersMatchModel(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		r, typ := newDeclared(KindQueue, uint64(rapid.SampledFrom([]int{0, 3}).Draw(rt, "capacity")))
		start := rapid.IntRange(0, 10).Draw(rt, "start")
		var claims []JobRef
		units := make(map[string]Unit) // by the job's value
		for i := range tier.Pick(40, 40, 200) {
			at := LogPosition{uint64(i + 2), 1e15 + int64(i)*3e8}
			c := NewCommand(typ, Op{Act: NumberJobs})
			if i != start {
				c = NewCommand(typ, drawQueueOps(rt, claims, at.Time, i > start && i%2 == 0)...)
			}
			if last := &c.Do[len(c.Do)-1]; last.Act.Pushes() {
				last.Value = Text(fmt.Sprint(i))
			}
			c.Format = c.storedFormat()
			res := r.Apply(at, &c)
			if c.Do[0].Act == Claim && res.OK {
				claims = append(claims, JobRef{res.Key, res.Token})
			}
			if i%7 == 0 {
				saved := snapshotOf(rt, r)
				r = New(KindQueue)
				if err := r.Restore(strings.NewReader(saved)); err != nil || snapshotOf(rt, r) != saved {
					rt.Fatalf("the snapshot changed in a round trip: %v", err)
				}
			}
			if i >= start {
				checkJobNumbers(rt, r.Queue(), units)
			}
		}
	})
}

// checkJobNumbers compares a queue with the units that its jobs have had, and adds those of new jobs.
func checkJobNumbers(t *rapid.T, q *Queue, units map[string]Unit) {
	present := make(map[string]bool)
	for row := range q.all().ascend("") {
		p := row.queueItem()
		unit := Unit{First: q.numbers.of(&p), FirstTime: q.originOf(&p).EnqueuedAt}
		if old, ok := units[p.Data]; ok && old != unit {
			t.Fatalf("job %s has changed from %v to %v", p.Data, old, unit)
		}
		units[p.Data], present[p.Data] = unit, true
	}
	finished := q.numbers.finished(uint64(len(units)))
	for job, u := range units {
		if slices.ContainsFunc(finished, func(r Range) bool { return r.First <= u.First && u.First <= r.Last }) == present[job] {
			t.Fatalf("job %s has the number %d, present is %v, and %v are finished", job, u.First, present[job], finished)
		}
	}
	if q.numbers.unfinished.Len() != q.Len() || len(finished) > q.Len()+1 {
		t.Fatalf("%d jobs have %d numbers and %d gaps", q.Len(), q.numbers.unfinished.Len(), len(finished))
	}
}

// The furthest batch stays pinned across seeks and snapshots, until the cursor reaches it again.
func TestPinnedBatches(t *testing.T) {
	l, reader := newTestLog(t), CursorRef{Name: "c", Proof: strings.Repeat("p", ProofSize)}
	l.append(make([]string, 9)...)
	acquire := AcquireCursorOp(reader, "node", time.Minute, 1)
	for _, c := range []struct {
		position uint64
		batch    Range
		problem  Problem
		want     PinnedBatches
	}{
		{6, Range{6, 10}, CheckFailed, PinnedBatches{}},
		{6, Range{7, 8}, ClaimLost, PinnedBatches{}},
		{6, Range{6, 8}, None, PinnedBatches{{6, 8}}},
		{3, Range{3, 4}, None, PinnedBatches{{3, 4}, {6, 8}}},
		{1, Range{1, 2}, None, PinnedBatches{{1, 2}, {6, 8}}},
		{6, Range{6, 8}, None, PinnedBatches{{6, 8}}},
		{9, Range{9, 9}, None, PinnedBatches{{9, 9}}},
	} {
		l.do(SeekOp(SeekCursor, "c", c.position, false))
		l.do(acquire)
		d := BatchDelivery(reader, Unit{Range: c.batch})
		res := l.do(d.PrepareOp())
		l.restore()
		grant := l.do(acquire)
		_, problem := MarkOf(l.replicas[1], &d, 0)
		if res.Problem != c.problem || grant.PinnedBatches() != c.want || (problem == None) != (c.problem == None) {
			t.Errorf("%+v: got the problems %d and %d, and %v", c, res.Problem, problem, grant.PinnedBatches())
		}
	}
}

// Each step is applied once and keeps its outcome until its job is reported as finished. A report rejects the jobs in its range
// from the first one that has had a step, and never a job that no report has named.
func TestStepsMatchModel(t *testing.T) {
	const jobs = 10
	type step struct {
		job  uint64
		name string
	}
	for seed := range uint64(200) {
		rng, d := rand.New(rand.NewPCG(seed, 0)), newDedupTest()
		outcomes := make(map[step]bool)
		var started, reported, rejected [jobs]bool
		for range 20 {
			s, first := step{rng.Uint64N(jobs), fmt.Sprint(rng.IntN(2))}, rng.Uint64N(jobs)
			m := jobMark(s.job)
			if r := (Range{first, min(first+rng.Uint64N(5), jobs-1)}); s.job < r.First || s.job > r.Last {
				m.Finished = []Range{r}
			}
			res := d.Apply(LogPosition{d.Applied().Version + 1, int64(d.now)}, stepCommand(d.typ, m, s.name, ""))
			finished := res.Problem == UnitFinished
			if res.Replayed != outcomes[s] || (rejected[s.job] && !finished) || (finished && !reported[s.job]) {
				t.Fatalf("seed %d: %+v has the result %+v", seed, s, res)
			}
			if verdict(res) != "applied" {
				continue
			}
			outcomes[s], started[s.job] = true, true
			for _, r := range m.Finished {
				for job := r.First; job <= r.Last; job++ {
					reported[job], rejected[job] = true, rejected[job] || slices.Contains(started[r.First:job+1], true)
					delete(outcomes, step{job, "0"})
					delete(outcomes, step{job, "1"})
				}
			}
			if n := d.dedup.steps.byKey.Len(); n != len(outcomes) {
				t.Fatalf("seed %d: the target has %d outcomes, want %d", seed, n, len(outcomes))
			}
		}
	}
}

// A cursor that is moved back may deliver a batch before one that has outcomes.
func TestEarlierBatchIsNew(t *testing.T) {
	d := newDedupTest()
	for _, r := range []Range{{5, 8}, {1, 4}} {
		if got := verdict(d.applyStep(StepMark{Unit: Unit{Range: r}, Batch: true}, "")); got != "applied" {
			t.Errorf("batch %v is %s", r, got)
		}
	}
}

// A step is rejected exactly at each limit. The test fills the tables directly, which is faster than commands.
func TestStepsAtTheLimits(t *testing.T) {
	tier.Need(t, tier.CI, "it needs a million entries")
	fill := func(set func(key string), n uint64) {
		for i := range n {
			set(itemKey(RecordID{}, i))
		}
	}
	for name, c := range map[string]struct {
		leaveOne func(d *dedupTable)
		want     Problem
	}{
		"sources": {func(d *dedupTable) { fill(func(key string) { d.records.Load(key, "") }, MaxSources-1) }, TooManySources},
		"outcomes": {func(d *dedupTable) {
			fill(func(key string) { d.steps.byKey.tree.Load(key, stepOutcome{}) }, MaxStepOutcomes-1)
		}, TooManySteps},
		"bytes": {func(d *dedupTable) {
			other := newDedupTest()
			other.applyStep(jobMark(1), "")
			d.steps.bytes = MaxStepBytes - other.dedup.steps.bytes
		}, TooManySteps},
	} {
		d := newDedupTest()
		d.raiseFormat(Format7)
		c.leaveOne(d.dedup)
		for i, want := range []Problem{None, c.want} {
			m := jobMark(1)
			m.Created = int64(i) // another queue, and therefore another source
			if res := d.applyStep(m, ""); res.Problem != want {
				t.Errorf("%s: step %d has the problem %d, want %d", name, i, res.Problem, want)
			}
		}
	}
}
