package replica

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// drawQueueOps returns the operations of a random command. claims holds the earlier claims, including stale ones.
func drawQueueOps(t *rapid.T, claims []JobRef, now int64, managed bool) []Op {
	key := Text(rapid.SampledFrom([]string{"a", "b", "c", "d", "e"}).Draw(t, "key"))
	d := time.Duration(rapid.IntRange(0, 4).Draw(t, "seconds")) * time.Second
	flag := rapid.Bool().Draw(t, "flag")
	claim := JobRef{}
	if len(claims) > 0 {
		claim = claims[max(len(claims)-rapid.IntRange(1, 4).Draw(t, "age"), 0)]
	}
	push := Op{Act: Schedule, Key: key, To: Text(rapid.SampledFrom([]string{"1", "2"}).Draw(t, "priority")), Value: "v", TTL: int64(d) / 4}
	choices := [][]Op{
		{push}, {ClaimOp("w", d+time.Second, 2)}, {ClaimOp("w", d+time.Second, 0)}, {CompleteOp(claim)}, {ExtendOp(claim, d+time.Second)},
		{ReleaseOp(claim, d)}, {ReleaseUntriedOp(claim, d)}, {{Act: Delete, Key: key}}, {{Act: Retry, Key: key}},
		{{Act: SetPriority, Key: key, To: push.To}}, {{Act: PopMin}},
	}
	if managed {
		policy := DefaultPolicy
		policy.MaxAttempts, policy.FailedTTL, policy.MaxFailed = uint64(d/time.Second), 3*d, uint64(d/time.Second)
		choices = append(choices,
			[]Op{{Act: SetTrace, Value: "trace"}, EnqueueOp(push, flag, d)}, []Op{CompleteOp(claim), EnqueueOp(push, flag, d)},
			[]Op{FailOp(claim, "error", flag)}, []Op{DetachOp(claim, d+time.Second, strings.Repeat("p", ProofSize))},
			[]Op{SetPolicyOp(policy)}, []Op{FailedJobsOp(RetryFailed, now)}, []Op{FailedJobsOp(PurgeFailed, now)}, []Op{{Act: Clear}},
			[]Op{{Act: RegisterSchedule, Key: key}}, []Op{TickOp(string(key), now-int64(d)), EnqueueOp(push, false, 0)},
		)
		policy.Results = ResultPolicy{TTL: d, MaxBytes: 2 * completedJobOverhead}
		choices = append(choices,
			[]Op{SetPolicyOp(policy)}, []Op{CompleteWithResultOp(claim, "result")}, []Op{PauseOp(flag)}, []Op{{Act: PurgeCompleted}},
			[]Op{PurgeJobsOp(JobDelayed)}, []Op{{Act: RetryDelayed}}, []Op{PauseScheduleOp(string(key), flag)}, []Op{{Act: DeleteSchedule, Key: key}},
			[]Op{SetScheduleOp(string(key), ScheduleDefinition{Every: d, Key: "k", Value: "v", Unique: flag})},
		)
	}
	return rapid.SampledFrom(choices).Draw(t, "ops")
}

// A replica that is restored from a snapshot at any point, also before the queue becomes managed, stays equal to a replica
// that applied the whole log. In a managed queue, no key is claimed while an earlier claim of it is unsettled and unexpired.
func TestManagedQueueIsDeterministicAndExclusive(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		whole, typ := newDeclared(KindQueue, uint64(rapid.SampledFrom([]int{0, 3}).Draw(rt, "capacity")))
		restore := func() *Replica {
			r := New(KindQueue)
			if err := r.Restore(strings.NewReader(snapshotOf(t, whole))); err != nil {
				rt.Fatal(err)
			}
			return r
		}
		restored, at := restore(), LogPosition{Version: 1, Time: 1e15}
		activateAt := rapid.IntRange(0, 20).Draw(rt, "activation")
		var claims []JobRef
		leases := make(map[JobRef]int64) // unsettled claims of the managed queue, with their expiry
		for step := range tier.Pick(30, 80, 200) {
			at = LogPosition{at.Version + 1, at.Time + rapid.Int64Range(0, 7e8).Draw(rt, "elapsed")}
			c := NewCommand(typ, drawQueueOps(rt, claims, at.Time, step >= activateAt)...)
			c.Format = c.storedFormat()
			result := whole.Apply(at, &c)
			if other := restored.Apply(at, &c); other != result || snapshotOf(t, restored) != snapshotOf(t, whole) {
				rt.Fatalf("the replicas differ after %+v: %+v and %+v", c, result, other)
			}
			op := c.Do[0].plain()
			switch claim := op.claim(); {
			case op.act == Claim && result.OK:
				claims = append(claims, JobRef{result.Key, result.Token})
				for earlier, until := range leases {
					if earlier.Key == result.Key && until > at.Time {
						rt.Fatalf("%q was claimed during an earlier lease", result.Key)
					}
				}
				if whole.Managed() {
					leases[claims[len(claims)-1]] = at.Time + op.ttl
				}
			case op.act == Detach && !result.OK: // a failed Detach settles the job, because no bearer gets a token
				delete(leases, claim)
			case op.act == Extend || op.act == Detach:
				if leases[claim] != 0 && (result.OK || result.Problem == Superseded) {
					leases[claim] = at.Time + op.ttl
				}
			case (op.act == Complete || op.act == Release || op.act == Fail) && result.Problem != QueueFull:
				delete(leases, claim)
			}
			checkQueueIndexes(rt, whole.Queue())
			if rapid.IntRange(0, 5).Draw(rt, "restore") == 0 {
				restored = restore()
			}
		}
	})
}

func checkQueueIndexes(t *rapid.T, q *Queue) {
	var rows [numJobStates]int
	for job := range q.Jobs() {
		rows[job.Job.State]++
	}
	ready := 0
	for _, n := range q.readySince.Values() {
		ready += n
	}
	got := fmt.Sprint(q.States(0), ready, q.due.Len(), q.failed.Len(), q.Len())
	if want := fmt.Sprint(rows, rows[JobReady], rows[JobDelayed]+rows[JobTaken], rows[JobFailed], rows[0]+rows[1]+rows[2]+rows[3]); got != want {
		t.Fatalf("the indexes count %s, want %s", got, want)
	}
}

// The codec of earlier releases must reject a command with Managed, so that they never execute a part of it.
func TestEarlierReleasesRejectManaged(t *testing.T) {
	for _, c := range []Command{NewCommand(1, Op{Act: Activate}), NewCommand(1, Op{Act: Push}, Op{Act: Enqueue})} {
		encoded, err := Codec().Append(nil, &c)
		var decoded Command
		if err != nil || Codec().Decode(encoded, &decoded) != nil || fmt.Sprint(decoded) != fmt.Sprint(c) || !decoded.Managed {
			t.Errorf("%+v was decoded as %+v: %v", c, decoded, err)
		}
		if codec.Must(codec.For[Command]()).Decode(encoded, &decoded) == nil {
			t.Errorf("the generic codec accepts %+v", c)
		}
	}
}

func TestUnusedKeysTakeNoMemory(t *testing.T) {
	r, typ := newDeclared(KindKeyedLock, 0)
	at := LogPosition{Version: 1, Time: 1e15}
	apply := func(elapsed time.Duration, turn uint64, op Op, key Text) Result {
		at, op.Key = LogPosition{at.Version + 1, at.Time + int64(elapsed)}, key
		c := NewCommand(typ, op)
		c.Turn = turn
		result, restored := r.Apply(at, &c), New(KindKeyedLock)
		if err := restored.Restore(strings.NewReader(snapshotOf(t, r))); err != nil || snapshotOf(t, restored) != snapshotOf(t, r) {
			t.Fatalf("the snapshot does not survive a round trip: %v", err)
		}
		return result
	}
	grant := GrantOp("holder", time.Second, 0, true)
	for i, key := range []Text{"released", "expired", "crashed waiter", "crashed waiter"} {
		apply(0, NewTurn(uint64(i+1), uint64(2*i)), grant, key)
	}
	for _, step := range []struct {
		elapsed time.Duration
		want    int
	}{{0, 2}, {2 * time.Second, 1}, {time.Duration(abandonedQueueTTL), 0}} {
		apply(step.elapsed, 0, Op{Act: Delete}, "released")
		if r.keyQueues.len() != step.want {
			t.Errorf("after %v, %d keys have state, want %d", step.elapsed, r.keyQueues.len(), step.want)
		}
	}
	if r.Len() != 0 || r.NextDue() != 0 {
		t.Errorf("%d rows are left, and the next expiry is %d", r.Len(), r.NextDue())
	}
}
