package collections_test

import (
	"bytes"
	"context"
	"io"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

// The test removes a dead member, recovers the collection from quorum loss, and bootstraps another collection from its
// backup.
func TestRemoveMemberRecoverAndBackup(t *testing.T) {
	t.Parallel()
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		var ms []*collections.Map[string, int]
		for _, node := range net.Nodes() {
			m, err := collections.NewMap[string, int](node, "m", collections.ExpectMembers(3))
			if err != nil {
				t.Fatal(err)
			}
			defer m.Close()
			ms = append(ms, m)
		}
		for _, m := range ms {
			waitOnline(t, m)
		}
		net.WaitFor("three voters", func() bool { return ms[0].Status().Group.Voters == 3 })
		ctx := t.Context()
		o := mustWrite[int](t)(ms[0].Put(ctx, "a", 1))
		waitVersion(t, o.Version, ms[0], ms[1], ms[2])
		gone := net.Node(2).ID()
		net.Kill(2)
		net.WaitUntil("a node is removed", func() error { return ms[0].RemoveMember(ctx, gone) })
		if n := len(ms[0].Status().Group.Members); n != 2 {
			t.Errorf("%d members after one was removed", n)
		}
		net.Kill(1)
		net.WaitFor("quorum loss", func() bool { return !ms[0].Status().Online })
		net.WaitUntil("Recover succeeds", func() error {
			plan, err := ms[0].RecoveryPlan(ctx)
			if err == nil {
				err = ms[0].Recover(ctx, plan)
			}
			return err
		})
		net.WaitFor("the collection is online again", func() bool { return ms[0].Status().Online })
		var backup bytes.Buffer
		if v, err := ms[0].Backup(ctx, &backup); err != nil || v < o.Version {
			t.Errorf("version %d: %v", v, err)
		}
		from := groups.BackupFrom(func(context.Context) (io.ReadCloser, error) {
			return io.NopCloser(bytes.NewReader(backup.Bytes())), nil
		})
		next := mustOpen[*collections.Map[string, int]](t)(collections.NewMap[string, int](net.Node(0), "next", collections.WithGroup(groups.StartFrom(from))))
		checkEntries(t, next.All(), map[string]int{"a": 1})

		wait, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if err := next.When().Failed(wait); wait.Err() == nil {
			t.Errorf("the collection has failed: %v", err)
		}
	})
}
