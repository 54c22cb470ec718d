package fleettest

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/status"
)

// loseQuorum replaces two of three pods with empty ones, lets them see the survivor, and stops the survivor.
func (f *fleet) loseQuorum(pods []*pod, name string) {
	wipe(pods[:2]...)
	f.start(pods[:2]...)
	f.waitFor(status.CodeQuorumLost, name, pods[:2]...)
	stop(pods[2])
	f.waitFor(status.CodeHistoryUnreachable, name, pods[:2]...)
}

func TestEmptyPodsWaitForRecovery(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	for _, name := range []string{"stock", metastore.MapName} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f *fleet) {
				pods, data := f.add(3), "stock"
				if name == metastore.MapName {
					pods[0].flags, pods[1].flags, pods[2].flags, data = nil, nil, nil, "carts"
				}
				f.start(pods...)
				f.ready(pods...)
				pods[0].create("carts")
				pods[0].put(data, "old")
				f.loseQuorum(pods, name)
				f.stayOut(time.Minute, name, pods[:2]...)
				stop(pods[:2]...)
				f.start(pods[:2]...)
				f.stayOut(30*time.Second, name, pods[:2]...)
				if reason := pods[0].group(name).Reason; !strings.Contains(reason, "mosaik store delete") {
					f.Errorf("the reason names no command: %s", reason)
				}
				pods[2].recover()
				f.start(pods[2])
				f.serves(data, true, pods...)
			})
		})
	}
}

// One pod that knows of the history holds back a quorum of pods that do not, until the operator deletes its record.
func TestOperatorEndsWait(t *testing.T) {
	simulate(t, func(f *fleet) {
		pods := f.cluster()
		f.loseQuorum(pods, "stock")
		wipe(pods[1:]...)
		f.start(pods[1:]...)
		f.waitFor(status.CodeHistoryUnreachable, "stock", pods...)
		f.stayOut(30*time.Second, "stock", pods...)
		stop(pods[0])
		pods[0].deleteStored("stock")
		f.start(pods[0])
		f.serves("stock", false, pods...)
	})
}

// A backup can be restored into the store of a waiting pod, and the other waiting pod votes for it.
func TestRestoreEndsWait(t *testing.T) {
	simulate(t, func(f *fleet) {
		pods := f.cluster()
		var archive bytes.Buffer
		must(backup.Write(f.Context(), pods[0].net, &archive))(f.T)
		f.loseQuorum(pods, "stock")
		stop(pods[0])
		pods[0].restore(archive.Bytes())
		f.start(pods[0])
		f.serves("stock", true, pods[:2]...)
	})
}

// The definition of a run-time collection proves that it has a history, even to pods that have never seen its members. Deleting
// it from their stores ends the wait, and so does deleting the collection.
func TestDefinedCollectionIsNotBootstrappedAgain(t *testing.T) {
	tier.Need(t, tier.CI, "it runs several nodes on disk")
	for _, deleted := range []string{"from the stores", "the collection"} {
		t.Run(deleted, func(t *testing.T) {
			simulate(t, func(f *fleet) {
				pods, fresh := f.cluster(), f.add(2)
				pods[0].create("carts")
				pods[0].put("carts", "old")
				stop(pods...)
				pods[2].recover()
				pods[2].deleteStored("carts")
				f.start(fresh...)
				f.start(pods[2])
				f.waitFor(status.CodeHistoryUnreachable, "carts", fresh...)
				f.stayOut(30*time.Second, "carts", fresh...)
				if deleted == "the collection" {
					fresh[0].delete("carts")
					fresh[0].create("carts")
				} else {
					stop(fresh...)
					for _, p := range fresh {
						p.deleteStored("carts")
					}
					f.start(fresh...)
				}
				f.serves("carts", false, fresh...)
			})
		})
	}
}

func TestCollectionOmittedByRestoreStartsEmpty(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	simulate(t, func(f *fleet) {
		pods := f.cluster()
		pods[0].create("carts")
		pods[0].put("carts", "old")
		var archive bytes.Buffer
		must(backup.Write(f.Context(), pods[0].net, &archive))(f.T)
		wipe(pods...)
		for _, p := range pods[:2] {
			p.restore(archive.Bytes())
			p.deleteStored("carts")
		}
		f.start(pods...)
		f.serves("stock", true, pods...)
		f.serves("carts", false, pods...)
	})
}

// A history in memory ends with its members, so a pod that has seen one may bootstrap the group.
func TestHistoryInMemoryIsNotRemembered(t *testing.T) {
	simulate(t, func(f *fleet) {
		pods, programs := f.add(2), []*mosaik.Network{f.addProgram("/memory/50"), f.addProgram("/memory/51")}
		f.fabric.SetName("shop", "/memory/50", "/memory/51")
		var m *collections.Map[string, any]
		for _, net := range programs {
			m = must(collections.NewMap[string, any](net, "stock", collections.ExpectMembers(2)))(f.T)
		}
		must(m.Put(f.Context(), "old", true))(f.T)
		node.Of(programs[0]).Kill()
		f.stale = []string{"/memory/51"}
		f.start(pods...)
		f.waitFor(status.CodeQuorumLost, "stock", pods...)
		node.Of(programs[1]).Kill()
		f.stayOut(4*time.Minute, "stock", pods...) // until the entries of both members expire
		f.serves("stock", false, pods...)
	})
}

func TestRecreatedCollectionStartsEmpty(t *testing.T) {
	simulate(t, func(f *fleet) {
		pods := f.cluster()
		for _, p := range pods {
			p.create("carts")
			f.serves("carts", false, pods...)
			p.put("carts", "old")
			must(p.meta.Delete(f.Context(), metastore.Key{Kind: "map", Name: "carts"}))(f.T)
		}
	})
}
