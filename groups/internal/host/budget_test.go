package host

import (
	"testing"

	"github.com/mosaik-go/mosaik/internal/policy/memory"
)

func TestLogShares(t *testing.T) {
	for _, c := range []struct {
		name               string
		busy, idle         []int64 // in MiB, like the following fields
		wantBusy, wantIdle int64
	}{
		{"one log may use the whole budget", []int64{10}, nil, 128, 118},
		{"the largest log may use what the others leave", []int64{8, 20, 30}, nil, 100, 70},
		{"large logs share equally", []int64{8, 100, 100}, nil, 60, 32},
		{"idle logs yield to a busy log", []int64{100}, []int64{60, 60}, 96, 16},
		{"idle logs stay while there is room", nil, []int64{60, 60}, 96, 68},
	} {
		var sizes memory.Sizes
		for _, size := range c.busy {
			sizes.Add(size<<20, true)
		}
		for _, size := range c.idle {
			sizes.Add(size<<20, false)
		}
		if busy, idle := sizes.Shares(logBudget, minLogShare); busy != c.wantBusy<<20 || idle != c.wantIdle<<20 {
			t.Errorf("%s: the shares are %d and %d MiB, want %d and %d", c.name, busy>>20, idle>>20, c.wantBusy, c.wantIdle)
		}
	}
	if busy, idle := new(memory.Sizes).Shares(0, minLogShare); busy != minLogShare || idle != minLogShare {
		t.Errorf("without a budget, the shares are %d and %d bytes", busy, idle)
	}
}
