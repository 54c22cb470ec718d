package statetest

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/testnet"
)

func TestMain(m *testing.M) { os.Exit(leak.Check(m.Run())) }

const voters = 3

// cluster runs an exchange on each node that has started.
type cluster struct {
	*testing.T
	net     *testnet.Sim
	dirs    []string // nil for a group in memory
	stores  []logstore.Store
	members []*groups.Group[command, struct{}, string]
}

// simulate starts three members, and has a node for a fourth.
func simulate(t *testing.T, onDisk bool, test func(*cluster)) {
	synctest.Test(t, func(t *testing.T) {
		const nodes = voters + 1
		c := &cluster{T: t, net: testnet.Simulated(t, nodes), stores: make([]logstore.Store, nodes)}
		c.members = make([]*groups.Group[command, struct{}, string], nodes)
		c.net.DiscoverAll(t.Context())
		for i := 0; onDisk && i < nodes; i++ {
			c.dirs = append(c.dirs, t.TempDir())
		}
		t.Cleanup(func() {
			for i := range nodes {
				c.stop(i)
			}
		})
		for i := range voters {
			c.join(i)
		}
		c.net.WaitFor("all to vote", func() bool { return c.members[0].Status().Voters == voters })
		test(c)
	})
}

func inBothModes(t *testing.T, test func(*cluster)) {
	for _, onDisk := range []bool{false, true} {
		t.Run(fmt.Sprint("disk=", onDisk), func(t *testing.T) { simulate(t, onDisk, test) })
	}
}

func (c *cluster) check(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c *cluster) join(i int) {
	c.Helper()
	opts := []groups.Option{groups.ExpectMembers(voters), groups.WithRetention(groups.Retention{Keep: 5, MaxEntries: 20})}
	var err error
	if c.dirs != nil {
		c.stores[i], err = pebble.Open(c.dirs[i])
		c.check(err)
		opts = append(opts, groups.WithStorage(c.stores[i]))
	}
	c.members[i], err = groups.Join(c.net.Node(i), groups.KeyFrom("a long secret"), newExchange, opts...)
	c.check(err)
}

func (c *cluster) stop(i int) {
	if c.members[i] != nil {
		c.members[i].Close()
		c.members[i] = nil
		c.net.Close(i)
	}
	if c.stores[i] != nil {
		c.stores[i].Close()
		c.stores[i] = nil
	}
}

func (c *cluster) start(i int) {
	c.Helper()
	c.net.Restart(i)
	c.join(i)
}

// restart restarts a member, and waits until it has the state.
func (c *cluster) restart(i int) {
	c.Helper()
	c.stop(i)
	c.start(i)
	c.read(i)
}

func (c *cluster) do(commands ...command) {
	c.Helper()
	for _, cmd := range commands {
		_, err := c.members[0].Execute(c.Context(), cmd)
		c.check(err)
	}
}

// grow submits empty commands until the logs are due for a compaction.
func (c *cluster) grow() {
	c.Helper()
	for range 60 {
		c.do(command{})
		time.Sleep(50 * time.Millisecond)
	}
	time.Sleep(15 * time.Second)
}

// read returns the result of a strong query.
func (c *cluster) read(i int) string {
	c.Helper()
	ctx, cancel := context.WithTimeout(c.Context(), time.Minute)
	defer cancel()
	c.check(c.members[i].When().Online(ctx))
	res, err := c.members[i].Query(ctx, struct{}{}, groups.Strong)
	c.check(err)
	return res.Value
}

// expect checks that the running members have the wanted state, have compacted their logs, and report no fault of a snapshot.
func (c *cluster) expect(want string) {
	c.Helper()
	for i, m := range c.members {
		if m == nil {
			continue
		}
		if got := c.read(i); got != want {
			c.Errorf("member %d has %q, want %q", i, got, want)
		}
		s := m.Status()
		if hasFault := strings.Contains(s.Note, "snapshot") || strings.Contains(s.Note, "state"); hasFault || !s.LogCut {
			c.Errorf("member %d has compacted its log: %v; its note is %q", i, s.LogCut, s.Note)
		}
	}
}
