package backup_test

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/groups/internal/capture"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/testnet"
)

// A group that closes while the backup waits for it is no reason to omit a new group with the same ID.
func TestGroupReopensDuringTheCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net, key, newTally := testnet.Simulated(t, 1).Node(0), groups.RandomKey(), func() *tally { return new(tally) }
		offline := must(groups.Join(net, key, newTally, groups.ExpectMembers(3)))
		result := make(chan error)
		go func() {
			_, err := backup.Write(t.Context(), net, io.Discard)
			result <- err
		}()
		synctest.Wait()
		offline.Close()
		must(groups.Join(net, key, newTally))
		if err := <-result; err != nil {
			t.Error(err)
		}
	})
}

// A backup finds the groups that it has missed in the listing after its cut, so that listing must have a group that was open only
// between the two listings.
func TestShortLivedGroupIsListed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, net := t.Context(), testnet.Simulated(t, 1).Node(0)
		g := join(t, []*mosaik.Network{net}, 2)[0]
		server, _ := node.Of(net).BackupServer()
		client := capture.Pipe(server.ServeBackup)
		defer client.Close()
		for _, op := range []capture.Op{capture.OpPrepare, capture.OpHold, capture.OpRelease} {
			client.Results(ctx, capture.Request{Op: op, Groups: []id.ID{g[0].ID()}, Limit: time.Second})
		}
		g[1].Close()
		for _, want := range []int{2, 1} {
			var l capture.Listing
			if err := client.Call(ctx, capture.Request{Op: capture.OpList}, &l); err != nil || len(l.Joined) != want {
				t.Errorf("listed %v, want %d groups: %v", l.Joined, want, err)
			}
		}
	})
}
