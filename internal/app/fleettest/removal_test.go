package fleettest

import (
	"fmt"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/status"
)

const pastRemoval = 5*time.Minute + 10*time.Second

func TestThirdVoterReturns(t *testing.T) {
	simulate(t, func(f *fleet) {
		pods := f.cluster()
		stop(pods[2])
		time.Sleep(pastRemoval)
		stop(pods[1])
		f.start(pods[2])
		f.serves("stock", true, pods[0], pods[2])
	})
}

// A lost third voter does not keep a collection from changing its format, although its release is unknown.
func TestLostVoterAllowsNewFormat(t *testing.T) {
	simulate(t, func(f *fleet) {
		pods := f.cluster()
		stop(pods...)
		f.start(pods[:2]...)
		f.ready(pods[:2]...)
		time.Sleep(pastRemoval)
		pods[0].use("stock", func(m *collections.Map[string, any]) {
			must(m.Put(collections.WithIdempotencyKey(f.Context(), "once"), "new", true))(f.T)
		})
		if got := pods[0].group("stock").Voters; got != 3 {
			f.Errorf("the group has %d voters", got)
		}
	})
}

// removedPod returns a cluster whose last pod has learned of its removal from a member without a quorum.
func (f *fleet) removedPod() []*pod {
	pods := f.cluster()
	lost := pods[2].net.ID()
	stop(pods[2])
	pods[0].use("stock", func(m *collections.Map[string, any]) {
		f.wait("the removal", func() bool { return m.RemoveMember(f.Context(), lost) == nil })
	})
	stop(pods[1])
	f.start(pods[2])
	f.waitFor(status.CodeQuorumLost, "stock", pods[2])
	f.wait("the notice", func() bool { return pods[2].group("stock").History == "" })
	return pods
}

func TestRemovedMemberKeepsItsLog(t *testing.T) {
	for _, othersReturn := range []bool{true, false} {
		t.Run(fmt.Sprint(othersReturn), func(t *testing.T) {
			simulate(t, func(f *fleet) {
				pods := f.removedPod()
				stop(pods...)
				f.start(pods[2])
				f.waitFor(status.CodeRemoved, "stock", pods[2])
				if !othersReturn {
					wipe(pods[:2]...)
					f.start(pods[:2]...)
					f.stayOut(30*time.Second, "stock", pods...)
					stop(pods[2])
					pods[2].recover()
					f.start(pods[2])
				} else {
					f.start(pods[:2]...)
				}
				f.serves("stock", true, pods...)
				stop(pods[2])
				f.start(pods[2])
				f.serves("stock", true, pods[2])
			})
		})
	}
}

// A removed member does not give up the last copy for a cluster that has started empty in its absence.
func TestRemovedMemberJoinsNoUnrelatedHistory(t *testing.T) {
	simulate(t, func(f *fleet) {
		pods := f.removedPod()
		stop(pods...)
		wipe(pods[:2]...)
		f.start(pods[:2]...)
		f.ready(pods[:2]...)
		f.start(pods[2])
		f.waitFor(status.CodeHistoryConflict, "stock", pods[2])
		f.stayOut(30*time.Second, "stock", pods[2])
		stop(pods[2])
		pods[2].eachStored(func(_ logstore.Store, g groups.StoredGroup) error {
			if g.Commands == 0 || g.Why != "" {
				f.Errorf("the store has %d commands: %s", g.Commands, g.Why)
			}
			return nil
		})
	})
}
