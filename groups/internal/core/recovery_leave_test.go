package core

import (
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// Three of five voters are lost, and one survivor waits for the confirmation of its departure. The other survivor recovers the
// group with the longer of their logs, and the departure then completes.
func TestRecoverBesideDeparture(t *testing.T) {
	t.Parallel()
	for _, longer := range []string{"departing", "staying"} {
		t.Run("the "+longer+" member has the longer log", func(t *testing.T) {
			t.Parallel()
			c := newCluster()
			c.formGroup("a", "b", "c", "d", "e")
			leader, followers := c.leader(), c.followers()
			departing, staying := followers[0], followers[1]
			behind := staying
			if longer == "staying" {
				behind = departing
			}
			c.drop = func(m wire.Message) bool {
				r, ok := m.(*wire.Raft)
				return ok && r.Msg.GetType() == raftpb.MsgApp && r.Msg.GetTo() == behind.eng.self
			}
			leader.submit("acknowledged", 1, false)
			c.settle()
			if len(leader.log) != 1 || len(behind.log) != 0 {
				t.Fatalf("the leader has applied %q, and the member that is behind %q", leader.log, behind.log)
			}
			for _, n := range []*testNode{leader, followers[2], followers[3]} {
				c.crash(n, true)
			}
			c.drop = nil
			departing.eng.RequestLeave(c.now)
			departing.flush()
			if !c.runUntil(time.Minute, func() bool { return departing.eng.lead == 0 && staying.eng.lead == 0 }) {
				t.Fatal("there is a leader without a quorum")
			}

			ask := func(q *Request) *Response {
				staying.eng.HandleRequest(c.now, q)
				staying.flush()
				if !c.runUntil(time.Minute, func() bool { return staying.responses[q] != nil }) {
					t.Fatal("no response")
				}
				return staying.responses[q]
			}
			if failure := ask(&Request{Kind: RequestRecover, Plan: ask(&Request{Kind: RequestPlan}).Plan}).Failure; failure != "" {
				t.Fatal(failure)
			}
			if !c.runUntil(time.Minute, func() bool { return departing.left }) {
				t.Fatal("the departure did not complete")
			}
			c.crash(departing, true)
			staying.submit("after", 1, false)
			if !c.runUntil(time.Minute, func() bool { return slices.Equal(staying.log, []string{"acknowledged", "after"}) }) {
				t.Errorf("the remaining member has applied %q; %s", staying.log, staying.status.Reason)
			}
		})
	}
}
