package replica

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// writeBatch is like write for the numbers from first to last.
func (d *dedupTest) writeBatch(t *testing.T, first, last uint64, time int64) Result {
	t.Helper()
	return d.write(t, Identity{Name: "s", Sequence: last, Batch: &BatchMark{first, time}})
}

// Batches in any order, mixed with single numbers, apply each number at most once and reject only partial repetitions.
func TestBatchesMatchModel(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		d := newDedupTest()
		var accepted [40]bool
		for range rapid.IntRange(1, 20).Draw(rt, "writes") {
			first := rapid.Uint64Range(1, 30).Draw(rt, "first")
			last := first + rapid.Uint64Range(0, 6).Draw(rt, "length")
			numbers, want := accepted[first:last+1], "overlap"
			switch {
			case !slices.Contains(numbers, false):
				want = "duplicate"
			case !slices.Contains(numbers, true):
				want = "applied"
				copy(numbers, slices.Repeat([]bool{true}, len(numbers)))
			}
			o := Identity{Name: "s", Sequence: last}
			if first < last || rapid.Bool().Draw(rt, "batch of one") {
				o.Batch = &BatchMark{first, int64(last)}
			}
			if got := verdict(d.write(t, o)); got != want {
				rt.Fatalf("%d to %d: %s, want %s", first, last, got, want)
			}
		}
		d.reload(t)
	})
}

func TestBatchRejectsReusedAndForgottenOffsets(t *testing.T) {
	d := newDedupTest()
	check := func(first, last uint64, time int64, want string) {
		t.Helper()
		if got := verdict(d.writeBatch(t, first, last, time)); got != want {
			t.Errorf("%d to %d at time %d: %s, want %s", first, last, time, got, want)
		}
	}
	check(1, 8, 100, "applied")
	d.reload(t)
	check(1, 4, 90, "duplicate")
	check(4, 5, 101, "overlap")
	check(5, 5, 101, "reused")

	for n := uint64(1); n <= MaxGaps+1; n++ {
		check(10*n, 10*n+8, 100, "applied")
	}
	check(8, 9, 100, "overlap")
	check(9, 9, 100, "forgotten")
	check(10, 18, 100, "duplicate")
}
