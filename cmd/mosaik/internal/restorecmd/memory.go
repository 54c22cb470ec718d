package restorecmd

import (
	"errors"
	"fmt"
	"io"

	units "github.com/dustin/go-humanize"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/netflags"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/bridge/rollback"
	"github.com/mosaik-go/mosaik/internal/policy/memory"
)

// checksPerLimit is how often the heap is measured while as many bytes as the memory limit are read. Small elements take ten times
// their encoded size, so the heap grows by less than a tenth of the limit between two checks.
const checksPerLimit = 128

var errTooLarge = errors.New("the state does not fit into the memory")

// memoryGuard warns of a backup that is too large for this host, and keeps the command from loading a state that does not fit.
// The restore itself streams, so it still succeeds.
type memoryGuard struct {
	out      io.Writer
	budget   *memory.Budget // nil without a limit
	capacity int64          // bytes of data that the limit allows
	total    int64          // bytes of the groups so far
	warned   bool
}

func newMemoryGuard(out io.Writer) *memoryGuard {
	limit, err := netflags.DefaultMemoryLimit()
	if err != nil || limit.Bytes == 0 { // opening the store reports the error
		return &memoryGuard{}
	}
	budget, state := memory.NewBudget(limit)
	return &memoryGuard{out: out, budget: budget, capacity: state.Capacity}
}

// admit must be called before the state of a group is read. It returns that state, whose reads fail with errTooLarge once the
// memory is full.
func (m *memoryGuard) admit(g rollback.Group) io.Reader {
	if m.budget == nil {
		return g.State
	}
	m.total += g.Size
	if m.total > m.capacity && !m.warned { // a node holds all groups at once
		m.warn(g, "the restored data reaches "+formatSize(m.total))
	}
	if g.State == nil {
		return nil
	}
	return &guardedState{guard: m, group: g, tooLarge: g.Size > m.capacity}
}

func (m *memoryGuard) warn(g rollback.Group, problem string) {
	m.warned = true
	limit := m.budget.Limit()
	fmt.Fprintf(m.out, "warning: %s: %s; the memory limit of %s (%s) leaves %s for data, so a process with that limit may be killed "+
		"when it loads the data; see docs/operate/memory.md\n",
		names.Clean(g.Name), problem, formatSize(limit.Bytes), limit.Source(), formatSize(m.capacity))
}

// guardedState reads the state of a group for as long as the memory can hold the result.
type guardedState struct {
	guard     *memoryGuard
	group     rollback.Group
	read      int64
	nextCheck int64 // value of read
	tooLarge  bool
}

func (s *guardedState) Read(p []byte) (int, error) {
	s.tooLarge = s.tooLarge || !s.nextStepFits()
	if s.tooLarge {
		return 0, errTooLarge
	}
	n, err := s.group.State.Read(p)
	s.read += int64(n)
	return n, err
}

// nextStepFits measures the heap if that is due, because a state can be much larger than its snapshot. It warns if the memory is full.
func (s *guardedState) nextStepFits() bool {
	if s.read < s.nextCheck {
		return true
	}
	step := s.guard.budget.Limit().Bytes / checksPerLimit
	s.nextCheck = s.read + step
	if s.guard.budget.Fits(step) {
		return true
	}
	s.guard.warn(s.group, "the first "+formatSize(s.read)+" of its backup expand to more than the free memory")
	return false
}

func formatSize(bytes int64) string { return units.IBytes(uint64(bytes)) }
