package fleettest

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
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
		pods[0].eachStored(func(s logstore.Store, _ groups.StoredGroup) error {
			_, err := groups.RestoreAll(f.Context(), s, must(backup.NewReader(&archive))(f.T), groups.RestoreOptions{})
			return err
		})
		f.start(pods[0])
		f.serves("stock", true, pods[:2]...)
	})
}

// The definition of a run-time collection proves that it has a history, even to pods that have never seen its members.
func TestDefinedCollectionIsNotBootstrappedAgain(t *testing.T) {
	simulate(t, func(f *fleet) {
		pods := f.cluster()
		pods[0].create("carts")
		pods[0].put("carts", "old")
		stop(pods[:2]...)
		fresh := f.add(2)
		stop(pods[2])
		pods[2].recover()
		pods[2].deleteStored("carts")
		f.start(fresh...)
		f.start(pods[2])
		f.waitFor(status.CodeHistoryUnreachable, "carts", fresh...)
		f.stayOut(30*time.Second, "carts", fresh...)
		stop(fresh...)
		for _, p := range fresh {
			p.deleteStored("carts")
		}
		f.start(fresh...)
		f.serves("carts", false, fresh...)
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
