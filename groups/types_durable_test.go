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
type enterAs func(*testing.T, *mosaik.Network, groups.Key, ...groups.Option) version

// durableGroup is a group whose members keep their logs on disk. want lists the commands that it should have.
type cabinet struct {
	t     *testing.T
	net   *testnet.Sim
	key   groups.Key
	disks []*disk
	gs    []version
	want  []string
}

func newCabinet(t *testing.T, net *testnet.Sim) *cabinet {
	c := &cabinet{t: t, net: net, key: groups.RandomKey(), gs: make([]version, net.Len())}
	for range net.Len() {
		c.disks = append(c.disks, newDisk())
	}
	return c
}

// join starts a program on node i. The first node is the preferred leader.
func (c *cabinet) enter(i int, program enterAs) {
	opts := []groups.Option{groups.WithStorage(c.disks[i]), groups.ExpectMembers(len(c.gs))}
	if i > 0 {
		opts = append(opts, groups.WithPreference(groups.Reluctant))
	}
	c.gs[i] = program(c.t, c.net.Node(i), c.key, opts...)
}

// start starts one program on each node, and waits until all members vote.
func (c *cabinet) start(programs ...enterAs) {
	c.t.Helper()
	for i, program := range programs {
		c.enter(i, program)
	}
	for _, g := range c.gs {
		g.online(c.t)
	}
	c.net.WaitFor("all to vote", func() bool { return c.gs[0].Status().Voters == len(programs) })
}

// crash kills all nodes and restarts them without joining the group.
func (c *cabinet) crash() {
	for i := range c.gs {
		c.net.Kill(i)
	}
	for i := range c.gs {
		c.net.Restart(i)
	}
}

// pay executes a payment on each member, and compares the states.
func (c *cabinet) pay(amount int, note string) {
	c.t.Helper()
	for i, g := range c.gs {
		paid(c.t, g, amount+i, note)
		c.want = append(c.want, strings.TrimSpace(fmt.Sprintf("a b %d %s", amount+i, note)))
	}
	c.compare()
}

func (c *cabinet) compare() {
	c.t.Helper()
	for i, g := range c.gs {
		equal(c.t, fmt.Sprintf("member %d", i), strings.ReplaceAll(g.lines(c.t), " 0}", "}"), "{"+strings.Join(c.want, "} {")+"}")
	}
}

// All members crash repeatedly during and after an upgrade. Each member can read the entries that other members and
// earlier programs wrote.
func TestAllRestartDuringAnUpgrade(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		c := newCabinet(t, net)
		c.start(enterOld, enterOld, enterOld)
		c.pay(10, "")
		c.crash()
		c.start(enterNew, enterOld, enterOld)
		c.pay(20, "")
		c.crash()
		c.start(enterNew, enterNew, enterOld)
		c.compare()
		notKnownYet(t, c.gs[1], 30, "lunch", "field Note")
		c.pay(40, "")
		c.crash()
		c.start(enterOld, enterNew, enterNew) // one member is rolled back
		c.pay(50, "")
		c.crash()
		c.start(enterNew, enterNew, enterNew)
		net.WaitFor("the new type", func() bool { return c.gs[0].pay(60, "lunch") == nil })
		c.want = append(c.want, "a b 60 lunch")
		c.pay(70, "dinner")
		c.crash()
		c.start(enterNew, enterNew, enterNew)
		c.pay(80, "")
	})
}

// Two new versions give the same new field different types, so their members reject each other. While the old program
// is the leader and its type is active, every member applies the commands of the others. Afterwards, the type of the
// quorum wins.
func TestMembersWithTwoNewTypes(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		c := newCabinet(t, net)
		c.start(enterOld, enterOld, enterOld)
		c.pay(10, "")
		net.WaitFor("the first to lead", func() bool { return c.gs[0].Status().Role == groups.Leader })
		restart := func(i int, program enterAs) {
			c.gs[i].Close()
			c.enter(i, program)
		}
		restart(1, enterNew)
		restart(2, enterOther)
		for _, g := range c.gs {
			g.online(t)
		}
		c.pay(20, "")
		notKnownYet(t, c.gs[1], 30, "lunch", "field Note")
		notKnownYet(t, c.gs[2], 30, "lunch", "field Note")

		restart(0, enterNew)
		c.gs[0].online(t)
		net.WaitFor("the last to be alone", func() bool { return !c.gs[2].Status().Online })
		err := c.gs[2].pay(30, "")
		wantError(t, err, groups.ErrNotApplied)
		if !strings.Contains(err.Error(), "field Note is written as uint32 and read as string") {
			t.Errorf("the error does not describe the difference: %v", err)
		}
		restart(2, enterNew)
		c.gs[2].online(t)
		net.WaitFor("the new type", func() bool { return c.gs[2].pay(40, "lunch") == nil })
		c.want = append(c.want, "a b 40 lunch")
		c.compare()
	})
}

// restoreBackup bootstraps a new group from a backup with the given program.
func begins(t *testing.T, net *mosaik.Network, program enterAs, data []byte) version {
	return program(t, net, groups.RandomKey(), from(data, new(atomic.Int32)), groups.FoundAlone())
}

// Backups made during or after an upgrade can be restored. This holds for backups of a running group, and for backups
// of a stopped node's store, whose log has commands of two types.
func TestBackupsOfTwoTypes(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		c := newCabinet(t, net)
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
		c.start(oldTeller, oldTeller)
		paid(t, c.gs[0], 1, "")
		c.crash()
		c.start(oldTeller, newTeller)
		paid(t, c.gs[0], 2, "")
		paid(t, c.gs[1], 4, "")
		during := backups()
		c.start(newTeller, newTeller)
		net.WaitFor("the new type", func() bool { return c.gs[0].pay(8, "lunch") == nil })
		paid(t, c.gs[1], 16, "")
		after := backups()

		for i := range during {
			what := fmt.Sprintf("backup %d", i)
			old := begins(t, net.Node(0), oldTeller, during[i])
			equal(t, what+", during the upgrade, old program", old.lines(t), "{7}")
			equal(t, what+", during the upgrade", begins(t, net.Node(0), newTeller, during[i]).lines(t), "{7 []}")
			g := begins(t, net.Node(0), newTeller, after[i])
			equal(t, what+", after the upgrade", g.lines(t), "{31 [lunch]}")
			paid(t, g, 1, "dinner")
		}

		// The old program cannot represent the commands in the later log.
		late := begins(t, net.Node(0), oldTeller, after[2])
		net.WaitFor("a reason", func() bool {
			return strings.Contains(late.Status().Reason, "this program is older than the commands of the group")
		})
	})
}
