package monitor

import (
	"testing"

	"github.com/mosaik-go/mosaik/status"
)

// Rejected tickets stay one problem while they spread from a follower to the leader, and then stop the group.
func TestRejectedTicketsAreOneProblem(t *testing.T) {
	t.Parallel()
	const report = "this node has no bonds, because the group's validators reject its ticket: the token is revoked"
	f := newFixture("a", "b", "c")
	stop := func(name, reason string) {
		g := &f.node(name).Groups[0]
		g.Online, g.Code, g.Reason = false, status.CodeNotAllowed, reason
	}
	settle := func() {
		f.after(shortGrace)
		f.after(shortGrace)
	}
	stop("b", report)
	settle()
	expect(t, "a follower", f.problems(), "warn: the ticket of b is revoked; orders is still online")

	leader := &f.node("a").Groups[0]
	leader.Notes, leader.NoteCodes = []string{report}, []status.Code{status.CodeNotAllowed}
	settle()
	expect(t, "an online leader", f.problems(), "warn: the tickets of a and b are revoked; orders is still online")

	f.events()
	leader.Notes, leader.NoteCodes = nil, nil
	stop("a", report)
	stop("c", "the group continues when enough voters have a valid ticket")
	settle()
	const want = "error: the tickets of a and b are revoked; orders is offline"
	expect(t, "no quorum", f.problems(), want)
	expect(t, "the events", f.events(), want)
}
