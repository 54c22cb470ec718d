//go:build linux

package failover

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

// call is a request with its result. The times enclose the client library's call.
type call struct {
	request
	driver     string
	start, end time.Duration
	result     int64
	err        string
}

func (c call) String() string {
	return fmt.Sprintf("%s: %s %q at %v took %v: %s", c.driver, c.Op, c.Key, c.start.Round(time.Millisecond),
		(c.end - c.start).Round(time.Millisecond), cmp.Or(c.err, "ok"))
}

// jobStart is the start of a job's handler.
type jobStart struct {
	value int64
	at    time.Duration
}

// history is all that the clients have observed.
type history struct {
	calls  []call
	starts []jobStart // in chronological order
	// completed is the number of jobs that the queue reports as completed once it is empty.
	completed int
}

// maxViolations limits the violations that check returns.
const maxViolations = 30

// check returns the violations. A quorum is always available, so every call must succeed within maxPause.
func (h *history) check(maxPause time.Duration) []string {
	violations := slices.Concat(h.checkLinearizable(), h.checkLocks(), h.checkJobs())
	if pause := h.longestJobPause(); pause > maxPause {
		violations = append(violations, fmt.Sprintf("no job started for %v", pause))
	}
	for _, c := range h.calls {
		if c.err != "" || c.end-c.start > maxPause {
			violations = append(violations, c.String())
		}
	}
	return violations[:min(len(violations), maxViolations)]
}

// model is a register or a counter. The result of a failed call is unknown.
var model = porcupine.Model{
	Init: func() any { return int64(0) },
	Step: func(state, input, _ any) (bool, any) {
		c, value := input.(call), state.(int64)
		result := value
		switch c.Op {
		case opPut:
			value = c.Value
		case opAdd:
			value++
			result = value
		case opSwap:
			result = 0
			if value == c.Old {
				result, value = 1, c.Value
			}
		}
		return c.err != "" || c.result == result, value
	},
}

// checkLinearizable also detects a write that is applied twice, because each write returns the preceding state.
func (h *history) checkLinearizable() (violations []string) {
	objects := make(map[string][]porcupine.Operation)
	for _, c := range h.calls {
		op := porcupine.Operation{Input: c, Call: int64(c.start), Return: int64(c.end)}
		if c.err != "" {
			op.Return = math.MaxInt64
		}
		switch c.Op {
		case opGet, opPut, opSwap:
			objects["register "+c.Key] = append(objects["register "+c.Key], op)
		case opAdd, opCount:
			objects["counter "+c.Key] = append(objects["counter "+c.Key], op)
		}
	}
	for name, ops := range objects {
		if result := porcupine.CheckOperationsTimeout(model, ops, time.Minute); result != porcupine.Ok {
			violations = append(violations, fmt.Sprintf("the history of %s is not linearizable: %s", name, result))
		}
	}
	return violations
}

// checkLocks checks that the holders of a lock follow each other, with increasing fencing tokens.
func (h *history) checkLocks() (violations []string) {
	releasedAt := make(map[int64]time.Duration)
	grants := make(map[string][]call)
	for _, c := range h.calls {
		switch {
		case c.err != "":
		case c.Op == opAcquire:
			grants[c.Key] = append(grants[c.Key], c)
		case c.Op == opRelease:
			releasedAt[c.Value] = c.start
		}
	}
	for key, all := range grants {
		slices.SortFunc(all, func(a, b call) int { return cmp.Compare(a.end, b.end) })
		for i, next := range all[1:] {
			if previous := all[i]; releasedAt[previous.ID] > next.end {
				violations = append(violations, fmt.Sprintf("lock %q had two holders at %v", key, next.end))
			} else if next.result <= previous.result {
				violations = append(violations, fmt.Sprintf("lock %q: the fencing token did not increase at %v", key, next.end))
			}
		}
	}
	return violations
}

// checkJobs checks that each acknowledged job has run, and that the queue has completed each job once.
func (h *history) checkJobs() (violations []string) {
	started := make(map[int64]bool)
	for _, s := range h.starts {
		started[s.value] = true
	}
	for _, c := range h.calls {
		if c.Op == opPush && c.err == "" && !started[c.Value] {
			violations = append(violations, fmt.Sprintf("a job was lost: %v", c))
		}
	}
	if h.completed != len(started) {
		violations = append(violations, fmt.Sprintf("%d different jobs ran, but the queue completed %d", len(started), h.completed))
	}
	return violations
}

// longestJobPause returns the longest time between the starts of two jobs, up to the last call.
func (h *history) longestJobPause() (longest time.Duration) {
	for i := 1; i < len(h.starts) && h.starts[i].at <= h.calls[len(h.calls)-1].end; i++ {
		longest = max(longest, h.starts[i].at-h.starts[i-1].at)
	}
	return longest
}

// summary returns the number of calls and the slowest call for each operation.
func (h *history) summary() string {
	counts, slowest := make(map[string]int), make(map[string]time.Duration)
	for _, c := range h.calls {
		counts[c.Op]++
		slowest[c.Op] = max(slowest[c.Op], c.end-c.start)
	}
	var b strings.Builder
	for _, op := range slices.Sorted(maps.Keys(counts)) {
		fmt.Fprintf(&b, "%7d %-8s slowest %v\n", counts[op], op, slowest[op].Round(time.Millisecond))
	}
	fmt.Fprintf(&b, "%7d calls; %d runs of %d jobs, with pauses of up to %v", len(h.calls), len(h.starts), h.completed, h.longestJobPause().Round(time.Millisecond))
	return b.String()
}

// The checks must detect each kind of violation.
func TestChecks(t *testing.T) {
	do := func(start, end time.Duration, op string, value, result int64) call {
		return call{ID: int64(start), Op: op, Value: value, start: start, end: end, result: result}
	}
	push := []call{do(1, 2, opPush, 7, 0)}
	for name, c := range map[string]struct {
		history
		want string
	}{
		"valid":            {history{calls: []call{do(1, 2, opPut, 7, 0), do(3, 4, opGet, 0, 7), do(5, 6, opAdd, 0, 1)}}, ""},
		"stale read":       {history{calls: []call{do(1, 2, opPut, 7, 0), do(3, 4, opGet, 0, 0)}}, "not linearizable"},
		"put repeated":     {history{calls: []call{do(1, 2, opPut, 7, 7)}}, "not linearizable"},
		"swap repeated":    {history{calls: []call{do(1, 2, opSwap, 7, 0)}}, "not linearizable"},
		"add repeated":     {history{calls: []call{do(1, 2, opAdd, 0, 1), do(3, 4, opCount, 0, 2)}}, "not linearizable"},
		"holders in turn":  {history{calls: []call{do(1, 2, opAcquire, 0, 1), do(3, 5, opAcquire, 0, 2), do(4, 6, opRelease, 1, 0)}}, ""},
		"two holders":      {history{calls: []call{do(1, 2, opAcquire, 0, 1), do(3, 4, opAcquire, 0, 2), do(5, 6, opRelease, 1, 0)}}, "two holders"},
		"token reused":     {history{calls: []call{do(1, 2, opAcquire, 0, 1), do(3, 4, opAcquire, 0, 1)}}, "fencing token"},
		"job ran twice":    {history{push, []jobStart{{7, 1}, {7, 2}}, 1}, ""},
		"job lost":         {history{push, nil, 0}, "was lost"},
		"job pushed twice": {history{push, []jobStart{{7, 1}, {7, 2}}, 2}, "completed 2"},
		"slow call":        {history{calls: []call{do(1, 20, opGet, 0, 0)}}, "took"},
		"workers paused":   {history{[]call{do(19, 20, opPush, 7, 0)}, []jobStart{{7, 1}, {7, 20}}, 1}, "no job started"},
	} {
		if got := strings.Join(c.check(10), "; "); c.want == "" && got != "" || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
