package fleettest

import (
	"bytes"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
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

// The lost voter keeps its vote until its replacement has the data.
func TestLostVoterIsReplaced(t *testing.T) {
	simulate(t, func(f *fleet) {
		pods, spare := f.cluster(), f.add(1)[0]
		stop(pods[2])
		time.Sleep(pastRemoval)
		f.start(spare)
		for end := time.Now().Add(10 * time.Second); !spare.group("stock").Online && time.Now().Before(end); time.Sleep(time.Millisecond) {
			if voters := pods[0].group("stock").Voters; voters < 3 {
				f.Fatalf("%d voters while the replacement is offline", voters)
			}
		}
		f.wait("the replacement", func() bool {
			g := spare.group("stock")
			return g.Voters == 3 && len(g.Members) == 3 && g.Role != "learner"
		})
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
	tier.Need(t, tier.CI, "it is slow")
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

// The copy of a removed member includes its snapshots and the parts of a log.
func TestRemovedMemberKeepsCompactedLog(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	simulate(t, func(f *fleet) {
		const items = 100
		pods := f.cluster()
		open := func(p *pod) *collections.Log[[]byte] {
			return must(collections.NewLog[[]byte](p.net, "events", collections.Voter(), collections.ExpectMembers(3),
				collections.WithGroup(groups.WithRetention(groups.Retention{Keep: 5, MaxEntries: 20}))))(f.T)
		}
		events, _, last := open(pods[0]), open(pods[1]), open(pods[2])
		for i := range items {
			must(events.Append(f.Context(), bytes.Repeat([]byte{byte(i)}, 64<<10)))(f.T)
		}
		f.wait("a compaction", func() bool { return last.Len() == items && last.Status().Group.LogCut })
		lost := pods[2].id()
		stop(pods[2])
		f.wait("the removal", func() bool { return events.RemoveMember(f.Context(), lost) == nil })
		stop(pods[1])
		f.start(pods[2])
		last = open(pods[2])
		time.Sleep(time.Minute)
		if history := last.Status().Group.History; history != "" {
			f.Fatalf("the removed member is still in history %s", history)
		}
		stop(pods...)
		f.start(pods[2])
		open(pods[2])
		time.Sleep(time.Minute)
		stop(pods[2])
		pods[2].recover()
		f.start(pods[2])
		last = open(pods[2])
		f.wait("all items", func() bool { return last.Len() == items })
		must(last.Backup(f.Context(), io.Discard))(f.T) // reads all parts
	})
}
