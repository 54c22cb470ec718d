package groups_test

import (
	"bytes"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

// joinFunc joins a group with one version of the program.
type joinFunc func(*testing.T, *mosaik.Network, groups.Key, ...groups.Option) versionedMember

// durableGroup is a group whose members keep their logs on disk. want lists the commands that it should have.
type durableGroup struct {
	t     *testing.T
	net   *testnet.Sim
	key   groups.Key
	disks []*fakeDisk
	gs    []versionedMember
	want  []string
}

func newDurableGroup(t *testing.T, net *testnet.Sim) *durableGroup {
	c := &durableGroup{t: t, net: net, key: groups.RandomKey(), gs: make([]versionedMember, net.Len())}
	for range net.Len() {
		c.disks = append(c.disks, newFakeDisk())
	}
	return c
}

// join starts a program on node i. The first node is the preferred leader.
func (dg *durableGroup) join(i int, program joinFunc) {
	opts := []groups.Option{groups.WithStorage(dg.disks[i]), groups.ExpectMembers(len(dg.gs))}
	if i > 0 {
		opts = append(opts, groups.WithPreference(groups.Reluctant))
	}
	dg.gs[i] = program(dg.t, dg.net.Node(i), dg.key, opts...)
}

// start starts one program on each node, and waits until all members vote.
func (dg *durableGroup) start(programs ...joinFunc) {
	dg.t.Helper()
	for i, program := range programs {
		dg.join(i, program)
	}
	for _, g := range dg.gs {
		g.online(dg.t)
	}
	dg.net.WaitFor("all to vote", func() bool { return dg.gs[0].Status().Voters == len(programs) })
}

// crash kills all nodes and restarts them without joining the group.
func (dg *durableGroup) crash() {
	for i := range dg.gs {
		dg.net.Kill(i)
	}
	for i := range dg.gs {
		dg.net.Restart(i)
	}
}

// pay executes a payment on each member, and compares the states.
func (dg *durableGroup) pay(amount int, note string) {
	dg.t.Helper()
	for i, g := range dg.gs {
		mustPay(dg.t, g, amount+i, note)
		dg.want = append(dg.want, strings.TrimSpace(fmt.Sprintf("a b %d %s", amount+i, note)))
	}
	dg.compare()
}

func (dg *durableGroup) compare() {
	dg.t.Helper()
	for i, g := range dg.gs {
		equal(dg.t, fmt.Sprintf("member %d", i), strings.ReplaceAll(g.lines(dg.t), " 0}", "}"), "{"+strings.Join(dg.want, "} {")+"}")
	}
}

// All members crash repeatedly during and after an upgrade. Each member can read the entries that other members and
// earlier programs wrote.
func TestAllRestartDuringAnUpgrade(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		c := newDurableGroup(t, net)
		c.start(joinOld, joinOld, joinOld)
		c.pay(10, "")
		c.crash()
		c.start(joinNew, joinOld, joinOld)
		c.pay(20, "")
		c.crash()
		c.start(joinNew, joinNew, joinOld)
		c.compare()
		wantUnsupportedByMember(t, c.gs[1], 30, "lunch", "field Note")
		c.pay(40, "")
		c.crash()
		c.start(joinOld, joinNew, joinNew) // one member is rolled back
		c.pay(50, "")
		c.crash()
		c.start(joinNew, joinNew, joinNew)
		net.WaitFor("the new type", func() bool { return c.gs[0].pay(60, "lunch") == nil })
		c.want = append(c.want, "a b 60 lunch")
		c.pay(70, "dinner")
		c.crash()
		c.start(joinNew, joinNew, joinNew)
		c.pay(80, "")
	})
}

// Two new versions give the same new field different types, so their members reject each other. While the old program
// is the leader and its type is active, every member applies the commands of the others. Afterwards, the type of the
// quorum wins.
func TestMembersWithTwoNewTypes(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		c := newDurableGroup(t, net)
		c.start(joinOld, joinOld, joinOld)
		c.pay(10, "")
		net.WaitFor("the first to lead", func() bool { return c.gs[0].Status().Role == groups.Leader })
		restart := func(i int, program joinFunc) {
			c.gs[i].Close()
			c.join(i, program)
		}
		restart(1, joinNew)
		restart(2, joinConflicting)
		for _, g := range c.gs {
			g.online(t)
		}
		c.pay(20, "")
		wantUnsupportedByMember(t, c.gs[1], 30, "lunch", "field Note")
		wantUnsupportedByMember(t, c.gs[2], 30, "lunch", "field Note")

		restart(0, joinNew)
		c.gs[0].online(t)
		net.WaitFor("the last to be alone", func() bool { return !c.gs[2].Status().Online })
		err := c.gs[2].pay(30, "")
		wantError(t, err, groups.ErrNotApplied)
		if !strings.Contains(err.Error(), "field Note is written as uint32 and read as string") {
			t.Errorf("the error does not describe the difference: %v", err)
		}
		restart(2, joinNew)
		c.gs[2].online(t)
		net.WaitFor("the new type", func() bool { return c.gs[2].pay(40, "lunch") == nil })
		c.want = append(c.want, "a b 40 lunch")
		c.compare()
	})
}

// restoreBackup bootstraps a new group from a backup with the given program.
func restoreBackup(t *testing.T, net *mosaik.Network, program joinFunc, data []byte) versionedMember {
	return program(t, net, groups.RandomKey(), startFromBytes(data, new(atomic.Int32)), groups.BootstrapAlone())
}

// Backups made during or after an upgrade can be restored. This holds for backups of a running group, and for backups
// of a stopped node's store, whose log has commands of two types.
func TestBackupsOfTwoTypes(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		c := newDurableGroup(t, net)
		backups := func() (out [][]byte) {
			t.Helper()
			for _, g := range c.gs {
				var b bytes.Buffer
				if _, err := g.Backup(t.Context(), &b); err != nil {
					t.Fatal(err)
				}
				out = append(out, b.Bytes())
			}
			c.crash()
			for i, d := range c.disks {
				var b bytes.Buffer
				if _, err := groups.BackupStore(t.Context(), d, c.gs[i].ID(), &b); err != nil {
					t.Fatal(err)
				}
				out = append(out, b.Bytes())
			}
			return out
		}
		c.start(joinOldRegister, joinOldRegister)
		mustPay(t, c.gs[0], 1, "")
		c.crash()
		c.start(joinOldRegister, joinNewRegister)
		mustPay(t, c.gs[0], 2, "")
		mustPay(t, c.gs[1], 4, "")
		during := backups()
		c.start(joinNewRegister, joinNewRegister)
		net.WaitFor("the new type", func() bool { return c.gs[0].pay(8, "lunch") == nil })
		mustPay(t, c.gs[1], 16, "")
		after := backups()

		for i := range during {
			what := fmt.Sprintf("backup %d", i)
			old := restoreBackup(t, net.Node(0), joinOldRegister, during[i])
			equal(t, what+", during the upgrade, old program", old.lines(t), "{7}")
			equal(t, what+", during the upgrade", restoreBackup(t, net.Node(0), joinNewRegister, during[i]).lines(t), "{7 []}")
			g := restoreBackup(t, net.Node(0), joinNewRegister, after[i])
			equal(t, what+", after the upgrade", g.lines(t), "{31 [lunch]}")
			mustPay(t, g, 1, "dinner")
		}

		// The old program cannot represent the commands in the later log.
		late := restoreBackup(t, net.Node(0), joinOldRegister, after[2])
		net.WaitFor("a reason", func() bool {
			return strings.Contains(late.Status().Reason, "this program is older than the commands of the group")
		})
	})
}
