package monitor

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/status"
)

func TestLagIsOneProblem(t *testing.T) {
	t.Parallel()
	f := newFixture("a", "b", "c")
	problems := func() []string {
		for range 10 {
			f.after(time.Second)
		}
		return f.problems()
	}
	f.node("a").Groups[0].Applied, f.node("c").Groups[0].Applied = 100, 100
	n := f.node("b")
	g := &n.Groups[0]
	n.Notes, n.NoteCodes = []string{"its disk is slow"}, []status.Code{status.CodeDiskSlow}
	g.Notes, g.NoteCodes = []string{"behind, because its disk is slow"}, []status.Code{status.CodeMemberLagging}
	expect(t, "slow disk", problems(), "warn: b is behind in orders; behind, because its disk is slow")

	n.Notes, n.NoteCodes = nil, nil
	g.Notes, g.NoteCodes = []string{"behind", "Apply hangs"}, []status.Code{status.CodeMemberLagging, status.CodeStateMachineSlow}
	expect(t, "blocked Apply", problems(), "warn: the state machine of orders is slow on b; Apply hangs")
}
