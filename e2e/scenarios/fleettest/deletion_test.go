package fleettest

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/status"
)

func (p *pod) delete(name string) {
	ctx, cancel := context.WithTimeout(p.f.Context(), time.Minute)
	defer cancel()
	must(p.meta.Delete(ctx, metastore.Key{Kind: "map", Name: name}))(p.f.T)
}

// storedHistory returns the history of a map in the store of a stopped pod, or an empty string.
func (p *pod) storedHistory(name string) (history string) {
	p.eachStored(func(_ logstore.Store, g groups.StoredGroup) error {
		if g.Name == "map "+name {
			history = g.History
		}
		return nil
	})
	return history
}

// The only pods with the data are down while the collection is deleted and created again.
func TestReturningPodDeletesAbandonedHistory(t *testing.T) {
	tier.Need(t, tier.CI, "it runs several nodes on disk")
	simulate(t, func(f *fleet) {
		pods, fresh := f.cluster(), f.add(2)
		pods[0].create("carts")
		pods[0].put("carts", "old")
		f.serves("carts", true, pods...)
		stop(pods...)
		pods[2].recover()
		pods[2].deleteStored("carts")
		f.start(append(fresh, pods[2])...)
		f.waitFor(status.CodeHistoryUnreachable, "carts", fresh...)
		f.start(pods[0]) // A holder in the catalog postpones the removal, so the collection is created again while it is open.
		f.waitFor(status.CodeQuorumLost, "carts", fresh...)
		stop(pods[0])
		f.waitFor(status.CodeHistoryUnreachable, "carts", fresh...)
		fresh[0].delete("carts")
		fresh[0].create("carts")
		f.start(pods[0])
		f.serves("carts", false, pods[0], fresh[0])
		if got, want := pods[0].group("carts").History, fresh[0].group("carts").History; got != want {
			f.Errorf("the returning pod has history %s, want %s", got, want)
		}
	})
}

// twoDefinitions starts a cluster and runs first, and then does the same with a second cluster while the first is down. It merges
// their definitions.
func (f *fleet) twoDefinitions(youngerWins bool, first, second func(*pod)) (older, younger []*pod) {
	run := func(pods []*pod, use func(*pod)) {
		f.start(pods...)
		f.ready(pods...)
		use(pods[0])
		time.Sleep(5 * time.Second)
	}
	older, younger = f.add(3), f.add(2)
	run(older, first)
	stop(older...)
	run(younger, second)
	f.start(older...)
	winner := older[0]
	if youngerWins {
		winner = younger[0]
	}
	f.mergeConflict(metastore.MapName, younger[0], older[0], winner)
	return older, younger
}

func fillCarts(p *pod) {
	p.create("carts")
	p.put("carts", "old")
}

// mergeConflict merges the histories that two pods have of a map, and keeps the history of winner.
func (f *fleet) mergeConflict(name string, a, b, winner *pod) {
	f.wait("a conflict in "+name, func() bool { return b.group(name).Online && len(a.group(name).Conflicts) > 0 })
	kept := winner.group(name).History
	must(0, a.merge(name, winner))(f.T)
	f.wait("the merge of "+name, func() bool {
		return b.group(name).Online && a.group(name).History == kept && b.group(name).History == kept
	})
	time.Sleep(10 * time.Second)
}

// Merging the definitions of two clusters does not make a collection that both have created count as deleted. A later deletion
// removes it from all pods.
func TestMergedDefinitionsKeepBothCopies(t *testing.T) {
	tier.Need(t, tier.CI, "it runs several nodes on disk")
	for _, c := range []struct{ youngerWins, recreated bool }{{true, false}, {true, true}, {false, false}, {false, true}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			simulate(t, func(f *fleet) {
				older, younger := f.twoDefinitions(c.youngerWins, fillCarts, func(p *pod) {
					p.create("carts")
					if c.recreated {
						p.delete("carts")
						p.create("carts")
					}
					p.put("carts", "new")
				})
				if !older[0].has("carts", "old") {
					f.Fatal("the older copy is lost")
				}
				f.mergeConflict("carts", younger[0], older[0], older[0])
				older[0].delete("carts")
				f.wait("the removal", func() bool {
					return !slices.ContainsFunc(f.pods, func(p *pod) bool { return p.group("carts").Name != "" })
				})
			})
		})
	}
}

// A deletion in the other history of the definitions leaves the copy in the store, even if the name is then created again.
func TestMergedDeletionKeepsOtherCopy(t *testing.T) {
	tier.Need(t, tier.CI, "it runs several nodes on disk")
	for _, youngerDeletes := range []bool{true, false} {
		t.Run(fmt.Sprint(youngerDeletes), func(t *testing.T) {
			simulate(t, func(f *fleet) {
				first, second := fillCarts, func(p *pod) {
					p.create("carts")
					p.delete("carts")
				}
				if !youngerDeletes {
					first, second = second, first
				}
				holders, others := f.twoDefinitions(youngerDeletes, first, second)
				if !youngerDeletes {
					holders, others = others, holders
				}
				ctx, cancel := context.WithTimeout(f.Context(), time.Minute)
				defer cancel()
				_, err := others[0].meta.Create(ctx, metastore.Key{Kind: "map", Name: "carts"}, metastore.Config{})
				if err == nil { // the others are a quorum
					f.wait("the kept copy", func() bool { return holders[0].has("carts", "old") })
					return
				}
				for _, p := range holders {
					stop(p)
					if p.storedHistory("carts") == "" {
						f.Fatal("the copy is lost")
					}
					p.deleteStored("carts")
					f.start(p)
				}
				others[0].create("carts")
				f.wait("the new collection", func() bool { return !holders[0].has("carts", "old") })
			})
		})
	}
}

// After a merge of the definitions, a pod that was down still deletes its copy of a collection that was deleted and created again.
func TestDeletionAfterMergedDefinitions(t *testing.T) {
	tier.Need(t, tier.CI, "it runs several nodes on disk")
	simulate(t, func(f *fleet) {
		pods, _ := f.twoDefinitions(false, fillCarts, func(p *pod) { p.create("other") })
		stop(pods[2])
		pods[0].delete("carts")
		time.Sleep(7 * time.Minute)
		if pods[0].group("carts").Name != "" {
			f.Fatal("the collection is still open")
		}
		pods[0].create("carts")
		f.start(pods[2])
		f.wait("the new history", func() bool { return pods[2].group("carts").History == pods[0].group("carts").History })
		if pods[2].has("carts", "old") {
			f.Error("the deleted data has returned")
		}
	})
}

// A creation that waits for the lost history of a former flag can be undone, and then repeated.
func TestUnfinishedCreationCanBeDeleted(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	simulate(t, func(f *fleet) {
		pods := f.cluster()
		f.loseQuorum(pods, "stock")
		wipe(pods[2])
		stop(pods...)
		for _, p := range pods {
			p.flags = nil
		}
		f.start(pods...)
		f.ready(pods...)
		ctx, cancel := context.WithTimeout(f.Context(), 30*time.Second)
		defer cancel()
		if _, err := pods[0].meta.Create(ctx, metastore.Key{Kind: "map", Name: "stock"}, metastore.Config{}); err == nil {
			f.Fatal("the creation has not waited for the history")
		}
		pods[0].delete("stock")
		pods[0].create("stock")
		f.serves("stock", false, pods...)
	})
}
