package member

import (
	"math/rand/v2"
	"strconv"
	"testing"
)

// Reads that are spread over far more keys than a hot index can hold do not rebuild it. Concentrated reads do.
func TestScatteredReadsKeepHotIndex(t *testing.T) {
	t.Parallel()
	for keys, want := range map[int]bool{20_000: true, 1_000_000: false} {
		h := hotKeys{indexed: make([]string, 10_000), capacity: 10_000}
		r, due := rand.New(rand.NewPCG(1, 1)), false
		for i := 0; i < 5_000 && !due; i++ {
			due = h.add(strconv.Itoa(r.IntN(keys)))
		}
		if due != want {
			t.Errorf("%d keys: a new index is due: %v, want %v", keys, due, want)
		}
	}
}
