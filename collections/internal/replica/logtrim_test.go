package replica

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// rewrite executes the RewritePart that is due, and reports whether there was one. A repetition must have no effect.
func (l *testLog) rewrite() bool {
	l.t.Helper()
	op, due, err := l.log().NextRewrite(l.parts().read, l.at.Time, 0)
	if err != nil || due && (!l.do(op).OK || l.do(op).OK) {
		l.t.Fatalf("the rewrite has failed or was repeated: %v", err)
	}
	return due
}

// Reads agree with a plain slice during trims and rewrites, and the rewrites leave no trimmed item in a part.
func TestTrimMatchesModel(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	for seed := range uint64(tier.Pick(3, 20, 200)) {
		rng, l := rand.New(rand.NewPCG(seed, 3)), newTestLog(t)
		values, times := []string{""}, []int64{0} // by offset
		for range 80 {
			l.at.Time += int64(rng.IntN(4)) * int64(time.Second)
			switch floor := l.log().Floor(); rng.IntN(8) {
			case 0:
				before := floor + rng.Uint64N(l.log().Next()-floor+1)/(1+rng.Uint64N(8))
				if res := l.do(TrimOp(before, 0)); !res.OK || l.log().Floor() != before {
					t.Fatalf("seed %d: the trim before %d returned %+v, and the floor is %d", seed, before, res, l.log().Floor())
				}
			case 1, 2:
				l.rewrite()
				l.do()
				l.restore()
			default:
				first, size := len(values), []int{1, 8000}[rng.IntN(2)]
				for range 1 + rng.IntN(30) {
					values, times = append(values, fmt.Sprintf("<%d>%s", len(values), strings.Repeat("x", size))), append(times, l.at.Time)
				}
				l.append(values[first:]...)
			}
			if err := checkView(l, rng, values, times); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
		for l.at.Time += int64(rewriteDelay); l.rewrite(); {
		}
		stored, size := slices.Clone(l.log().tailData), l.log().tail.size
		for _, p := range l.log().parts {
			stored, size = append(stored, l.parts()[p.first]...), size+p.size
		}
		if bytes.Contains(stored, fmt.Appendf(nil, "<%d>", l.log().Floor()-1)) || l.log().Bytes() != int64(size) {
			t.Errorf("seed %d: a trimmed item is stored, or the log counts %d of %d bytes", seed, l.log().Bytes(), size)
		}
	}
}

func TestTrimIgnoresOtherHistories(t *testing.T) {
	l := newTestLog(t)
	for _, r := range l.replicas {
		r.SetHistory(NewHistory("winner", nil))
	}
	l.append("a", "b")
	if res := l.do(TrimOp(2, NewHistory("loser", nil).Number())); res.Problem != CheckFailed || l.log().Floor() != 1 {
		t.Errorf("the trim returned %+v, and the floor is %d", res, l.log().Floor())
	}
}

// The limits never remove an unread item or reveal a removed one, and only unread items make the log reject an append.
func TestKeepUnreadMatchesModel(t *testing.T) {
	const limit = 8000
	for seed := range uint64(tier.Pick(10, 100, 2000)) {
		rng, l := rand.New(rand.NewPCG(seed, 4)), newTestLog(t)
		l.do(SetKeepUnreadOp(true, true), SetRetentionOp(limit, []time.Duration{0, time.Minute}[seed%2], true), SeekOp(SeekCursor, "c", 1, false))
		cursor, oldest, rejections := uint64(1), uint64(1), 0
		for range 300 {
			switch l.at.Time += int64(rng.IntN(3)) * int64(time.Second); rng.IntN(30) {
			case 0:
				cursor = oldest + rng.Uint64N(l.log().Next()-oldest+1)
				l.do()
				cursor = max(cursor, l.log().Floor())
				l.do(SeekOp(SeekCursor, "c", cursor, false))
			case 1:
				l.rewrite()
				l.do()
				l.restore()
			default:
				res := l.append(strings.Repeat("x", rng.IntN(300)))
				name, _, offset, _ := res.Blocker()
				if res.Problem == LogFull {
					rejections++
				}
				if res.Problem == LogFull && (name != "c" || offset != cursor || l.log().BytesFrom(cursor) < limit*3/4) || l.log().Bytes() > limit {
					t.Fatalf("seed %d: the append returned %+v with %d bytes, and the cursor is at %d", seed, res, l.log().Bytes(), cursor)
				}
			}
			now, _ := l.log().Oldest(l.parts().read, l.at.Time)
			if now < oldest || now > cursor {
				t.Fatalf("seed %d: the oldest offset went from %d to %d, and the cursor is at %d", seed, oldest, now, cursor)
			}
			oldest = now
		}
		if rejections == 0 && l.log().Next() > 200 && oldest == 1 {
			t.Errorf("seed %d: the limits had no effect", seed)
		}
	}
}

// A log that has Format6 for another reason has no further fields in its snapshot.
func TestFormat6FieldsAreOptional(t *testing.T) {
	var sizes []int64
	for _, format := range []Format{Format5, Format6} {
		r := New(KindLog)
		r.Apply(LogPosition{Version: 1}, &Command{Format: format})
		size, _ := r.Freeze().WriteTo(new(bytes.Buffer))
		sizes = append(sizes, size)
	}
	if sizes[0] != sizes[1] {
		t.Errorf("the snapshots have %d bytes", sizes)
	}
}

// A stalled consumer causes neither commands nor parts without bound.
func TestStalledConsumerLeavesLogIdle(t *testing.T) {
	l := newTestLog(t)
	l.do(SetKeepUnreadOp(true, true), SetRetentionOp(-1, 8*time.Second, true), SeekOp(SeekCursor, "c", 1, false))
	for range 100 {
		l.append("x")
		l.at.Time += int64(time.Second)
	}
	if due := l.replicas[1].NextDue(); due != 0 || len(l.parts()) > 9 {
		t.Errorf("a command is due at %d, and there are %d parts", due, len(l.parts()))
	}
}

// A key stays stopped after an expired lease, a snapshot and a change of the policy.
func TestStoppedKeyStaysStopped(t *testing.T) {
	l := newTestLog(t)
	l.append("a1", "b1", "a2", "b2")
	l.do(StoppingKeys(OpenWorkersOp("w", "key", 1)))
	req := ClaimRequest{OrderBy: "key", From: 1, Keys: []uint64{1, 2, 1, 2}, MaxAttempts: 1}
	first := l.claim(req, 4).Jobs
	l.at.Time += int64(time.Minute)
	policy := DefaultPolicy
	policy.MaxFailed, policy.FailedTTL = 1, time.Second
	setPolicy := SetPolicyOp(policy)
	setPolicy.Key = Text(JobKey("w", 0))
	l.do(setPolicy)
	l.restore()
	l.at.Time += int64(time.Minute)
	if jobs, w := l.claim(req, 4).Jobs, l.log().Workers("w"); len(jobs) > 0 || w.Stopped() != 2 || w.Room() != MaxOpen-4 {
		t.Fatalf("the claim returned %v, with %d stopped keys and room for %d items", jobs, w.Stopped(), w.Room())
	}
	l.do(CompleteOp(JobRef{JobKey("w", 2), first[1].Token})) // a late result
	if jobs := l.claim(req, 4).Jobs; len(jobs) != 1 || jobs[0].Offset != 4 {
		t.Errorf("the claim returned %v, want offset 4", jobs)
	}
}
