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

// twoDefinitions returns the pods of a cluster with the map "carts". The first two have lost their disks, have started a second
// history of the definitions, and have run second. The histories are then merged, and the younger one wins if youngerWins is set.
func (f *fleet) twoDefinitions(youngerWins bool, second func(*pod)) []*pod {
	pods := f.cluster()
	lengthen := func() { // the longer history wins
		for _, name := range []string{"a", "b", "c", "d"} {
			pods[0].create(name)
		}
	}
	pods[0].create("carts")
	pods[0].put("carts", "old")
	if !youngerWins {
		lengthen()
	}
	f.serves("carts", true, pods...)
	stop(pods...)
	wipe(pods[:2]...)
	f.start(pods[:2]...)
	f.ready(pods[:2]...)
	second(pods[0])
	if youngerWins {
		lengthen()
	}
	pods[2].recover()
	f.start(pods[2])
	f.mergeConflict(metastore.MapName, pods[0], pods[2])
	return pods
}

// mergeConflict merges the histories that two pods have of a map.
func (f *fleet) mergeConflict(name string, a, b *pod) {
	f.wait("a conflict in "+name, func() bool { return b.group(name).Online && len(a.group(name).Conflicts) > 0 })
	must(0, a.merge(name))(f.T)
	f.wait("the merge of "+name, func() bool { return b.group(name).Online && a.group(name).History == b.group(name).History })
	time.Sleep(10 * time.Second)
}

// Merging the definitions of two clusters does not make a collection that both have created count as deleted.
func TestMergedDefinitionsKeepBothCopies(t *testing.T) {
	for _, c := range []struct{ youngerWins, recreated bool }{{true, false}, {true, true}, {false, false}, {false, true}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			simulate(t, func(f *fleet) {
				pods := f.twoDefinitions(c.youngerWins, func(p *pod) {
					p.create("carts")
					if c.recreated {
						p.delete("carts")
						p.create("carts")
					}
				})
				f.mergeConflict("carts", pods[0], pods[2])
				f.wait("the older copy", func() bool { return pods[0].has("carts", "old") })
			})
		})
	}
}

// A deletion in the other history of the definitions leaves the copy in the store, where a flag finds it.
func TestMergedDeletionKeepsOtherCopy(t *testing.T) {
	simulate(t, func(f *fleet) {
		pods := f.twoDefinitions(true, func(p *pod) {
			p.create("carts")
			p.delete("carts")
		})
		stop(pods...)
		if pods[2].storedHistory("carts") == "" {
			f.Fatal("the older copy is lost")
		}
		for _, p := range pods {
			p.flags = []string{"carts"}
		}
		f.start(pods...)
		f.wait("the older copy", func() bool { return pods[2].has("carts", "old") })
	})
}

// After a merge of the definitions, a pod that was down still deletes its copy of a collection that was deleted and created again.
func TestDeletionAfterMergedDefinitions(t *testing.T) {
	simulate(t, func(f *fleet) {
		pods := f.twoDefinitions(false, func(p *pod) { p.create("other") })
		f.wait("three voters", func() bool {
			return !slices.ContainsFunc([]string{"carts", metastore.MapName}, func(name string) bool { return pods[0].group(name).Voters != 3 })
		})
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
