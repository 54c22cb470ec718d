package replica

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// modelJob is a row of a modelQueue.
type modelJob struct {
	key, priority string
	seq           uint64 // version of the operation that set the priority
	Job
}

// modelQueue is a reference model of a job queue that uses linear search.
type modelQueue []modelJob

func (q modelQueue) find(key string) int {
	return slices.IndexFunc(q, func(j modelJob) bool { return j.key == key })
}

// first returns the index of the oldest ready row of the lowest (sign 1) or highest (sign -1) priority, or -1.
func (q modelQueue) first(sign int) int {
	best := -1
	for i, j := range q {
		if j.State == JobReady && (best < 0 || cmp.Or(sign*strings.Compare(j.priority, q[best].priority), cmp.Compare(j.seq, q[best].seq)) < 0) {
			best = i
		}
	}
	return best
}

// apply executes an operation and returns the key of the popped or claimed row. token is assigned to a claim.
func (q *modelQueue) apply(at LogPosition, op Op, token uint64) (key string) {
	for i, j := range *q {
		(*q)[i].Job = j.Job.AsOf(at.Time)
		(*q)[i].Since, (*q)[i].LastError = 0, "" // only a managed queue stores them
	}
	i := q.find(string(op.Key))
	mine := i >= 0 && op.With != 0 && (*q)[i].Token == op.With
	switch op.Act {
	case Push, Schedule:
		j := modelJob{key: string(op.Key), priority: string(op.To), seq: at.Version}
		if op.Act == Schedule && op.TTL > 0 {
			j.State, j.Until = JobDelayed, at.Time+op.TTL
		}
		if i < 0 {
			*q = append(*q, j)
			break
		}
		if (*q)[i].priority == j.priority {
			j.seq = (*q)[i].seq
		}
		(*q)[i] = j
	case PopMin, PopMax, Claim:
		sign := -1
		if op.Act == PopMin {
			sign = 1
		}
		i = q.first(sign)
		if i < 0 {
			break
		}
		j := &(*q)[i]
		key = j.key
		if op.Act != Claim {
			*q = slices.Delete(*q, i, i+1)
			break
		}
		j.Job = Job{State: JobTaken, Attempts: j.Attempts + 1, MaxAttempts: op.At, Until: at.Time + op.TTL, Token: token, Worker: string(op.To)}
	case Delete:
		if i >= 0 {
			*q = slices.Delete(*q, i, i+1)
		}
	case Complete:
		if mine {
			*q = slices.Delete(*q, i, i+1)
		}
	case Extend:
		if mine {
			(*q)[i].State, (*q)[i].Until = JobTaken, at.Time+op.TTL
		}
	case Release:
		if mine {
			j := &(*q)[i]
			j.Token, j.Until = 0, 0
			if op.At != 0 {
				j.Attempts--
			}
			switch {
			case j.MaxAttempts > 0 && j.Attempts >= j.MaxAttempts:
				j.State = JobFailed
			case op.TTL > 0:
				j.State, j.Until = JobDelayed, at.Time+op.TTL
			case j.Attempts == 0:
				j.Job = Job{}
			default:
				j.State = JobReady
			}
		}
	case Retry:
		if i >= 0 && ((*q)[i].State == JobFailed || (*q)[i].State == JobDelayed) {
			(*q)[i].Job = Job{}
		}
	}
	return key
}

// A queue hands out jobs like the reference model, and its snapshot survives a round trip.
func TestJobsMatchModel(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		r, typ := newDeclared(KindQueue, 0)
		var q modelQueue
		now := int64(1e6)
		tokens := []uint64{0, 1}
		for v := uint64(2); v < 60; v++ {
			now += rapid.Int64Range(0, 4).Draw(t, "time")
			op := Op{
				Act: rapid.SampledFrom([]Action{Push, Push, Schedule, Claim, Claim, Claim, Complete, Extend, Release, Release, Retry, PopMin, PopMax, Delete}).Draw(t, "act"),
				Key: rapid.SampledFrom([]Text{"a", "b", "c", "d"}).Draw(t, "key"),
			}
			switch op.Act {
			case Push, Schedule:
				op.To, op.TTL = rapid.SampledFrom([]Text{"1", "2"}).Draw(t, "rank"), rapid.Int64Range(0, 5).Draw(t, "delay")
			case Claim:
				op.To, op.At, op.TTL = "worker", rapid.Uint64Range(0, 2).Draw(t, "limit"), rapid.Int64Range(1, 8).Draw(t, "lease")
			case Complete, Extend, Release:
				op.With, op.TTL = tokens[max(0, len(tokens)-1-rapid.IntRange(0, 3).Draw(t, "token"))], rapid.Int64Range(1, 5).Draw(t, "lease")
				if i := slices.IndexFunc(q, func(j modelJob) bool { return j.Token == op.With }); i >= 0 {
					op.Key = Text(q[i].key)
				}
				if op.Act == Release {
					op.At = rapid.Uint64Range(0, 1).Draw(t, "unused")
				}
			}
			at := LogPosition{v, now}
			cmd := NewCommand(typ, op)
			a := r.Apply(at, &cmd)
			if key := q.apply(at, op, a.Token); a.Key != key || cmd.V3 != (op.Act > SetValue || op.Act == Push) {
				t.Fatalf("%+v gives %+v, want %q", op, a, key)
			}
			if a.Token != 0 {
				tokens = append(tokens, a.Token)
			}
			slices.SortFunc(q, func(a, b modelJob) int {
				return cmp.Or(strings.Compare(b.priority, a.priority), cmp.Compare(a.seq, b.seq))
			})
			var got, want []string
			ready := 0
			for row := range r.Freeze().Queue().Jobs() {
				got = append(got, fmt.Sprint(row.Key, row.Priority, row.Job))
			}
			for _, j := range q {
				want = append(want, fmt.Sprint(j.key, j.priority, j.Job))
				if j.State == JobReady {
					ready++
				}
			}
			if n, _ := r.Queue().Available(now); !slices.Equal(got, want) || n != ready {
				t.Fatalf("after %+v at %d: %d ready of %q, want %d of %q", op, now, n, got, ready, want)
			}
			whole := snapshotOf(t, r)
			again := New(KindQueue)
			if err := again.Restore(strings.NewReader(whole)); err != nil || snapshotOf(t, again) != whole {
				t.Fatalf("the snapshot changed in a round trip: %v", err)
			}
			if rapid.Bool().Draw(t, "restored") {
				r = again
			}
		}
	})
}

// A queue without job states uses snapshot version 1, because members of all releases compare the bytes.
func TestSnapshotWithoutJobs(t *testing.T) {
	t.Parallel()
	r, typ := newDeclared(KindQueue, 0)
	for v, op := range []Op{{Act: Push, Key: "a", To: "1", Value: "x"}, {Act: Claim, TTL: 10}, {Act: Push, Key: "b", To: "1", Value: "y"}} {
		cmd := NewCommand(typ, op)
		r.Apply(LogPosition{uint64(v + 2), int64(v + 1)}, &cmd)
	}
	if whole := snapshotOf(t, r); whole[0] != snapshotJobs {
		t.Errorf("with a job the version is %d", whole[0])
	}
	cmd := NewCommand(typ, Op{Act: Delete, Key: "a"})
	r.Apply(LogPosition{9, 9}, &cmd)
	if whole := snapshotOf(t, r); whole[0] != snapshotRows || !strings.HasSuffix(whole, "y") {
		t.Errorf("without jobs the snapshot is %q", whole)
	}
}
