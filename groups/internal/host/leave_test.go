package host

import (
	"testing"
	"testing/synctest"

	"github.com/mosaik-go/mosaik/groups/internal/bond"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/id"
)

// Remove does not report success while this member changes histories and does not know the members yet. It repeats the
// request until the peer is also removed from the new history.
func TestRemoveRetriesAcrossHistoryChange(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		peer := id.PeerID{1}
		with := []core.Member{{Peer: peer}}
		then := []core.Status{
			{Role: core.RoleUnjoined},
			{Role: core.RoleFollower, HistoryID: core.HistoryID{2}},
			{Role: core.RoleFollower, HistoryID: core.HistoryID{2}, Online: true, Members: with},
			{Role: core.RoleFollower, HistoryID: core.HistoryID{2}, Online: true},
		}
		received := 0
		e := &fakeEngine{status: &core.Status{Role: core.RoleFollower, HistoryID: core.HistoryID{1}, Online: true, Members: with}}
		e.before = func(out *core.Output) {
			for i := range out.Responses {
				out.Responses[i].Failure = ""
				if received < len(then) {
					e.status = &then[received]
				}
				received++
			}
		}
		g := newTestGroup(t, e, &sumMachine{}, GroupConfig{})
		g.tickOrPark(0, false, new(bond.PulseBatch))
		synctest.Wait()
		if sent, err := g.Remove(t.Context(), nil, peer); !sent || err != nil || received != len(then) {
			t.Errorf("after %d requests: sent %v, %v", received, sent, err)
		}
	})
}
