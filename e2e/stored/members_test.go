package stored

import (
	"context"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
)

// members has the collections of a member of the archive v0.2-members.
type members struct {
	all            map[string]exporter // by section
	maps           []*counts
	overfull, full *collections.Vec[int] // Both have a capacity of 3.
	lock           *collections.Lock
}

// startMember starts the next node. It does not wait for the collections, because they need a second member.
func startMember(c *cluster) (*node, members) {
	n := c.start()
	m := members{
		overfull: must(collections.NewVec[int](n.Network, "overfull")),
		full:     must(collections.NewVec[int](n.Network, "full")),
		lock:     must(collections.NewLock(n.Network, "printer")),
		maps: []*counts{
			must(collections.NewMap[string, int](n.Network, "stock")),
			must(collections.NewMap[string, int](n.Network, "stock"+inSnapshot)),
			must(collections.NewMap[string, int](n.Network, "cafe\u0301", collections.WithSecret("\"cafe\u0301\"\n"))),
		},
	}
	m.all = map[string]exporter{
		"overfull": m.overfull, "full": m.full, "printer": m.lock, "stock": m.maps[0], "stock" + inSnapshot: m.maps[1], "unnormalized": m.maps[2],
	}
	return n, m
}

func (m members) texts(n *node) map[string]string {
	texts := make(map[string]string)
	for name, h := range m.all {
		texts[name] = export(n, h)
	}
	return texts
}

func (m members) compare(n *node, stage string, want map[string]string) {
	for _, name := range slices.Sorted(maps.Keys(want)) {
		try(n.t, stage+": "+name, func() { equalLines(export(n, m.all[name]), want[name]) })
	}
}

// TestAbsentMember starts two of the three members of a format 2 store. The log keeps its command type until the third member has
// returned, so the two must downgrade their commands in the meantime.
func TestAbsentMember(t *testing.T) {
	withCluster(t, "v0.2-members", func(c *cluster) {
		_, other := startMember(c)
		n, m := startMember(c)
		released := readTexts("v0.2-members")
		released["unnormalized"] = replace(released["unnormalized"], "cafe\u0301", "caf\u00e9") // An export has the normalized name.
		m.compare(n, "two members", released)
		for _, stock := range m.maps {
			writeWithoutUpgrade(n, stock)
		}
		client := must(collections.NewMapClient[string, int](n.Network, "stock"))
		equal("the result of a client's Update", must(client.Update(n.ctx, "expires", addTen)).Value, 21)
		expectTTL(n, m.maps[0])
		waitForLock(n, m.lock, other.lock)
		must(m.overfull.PushBack(n.ctx, 6))
		equal("the length of the overfull list", m.overfull.Len(), 6)
		want := m.texts(n)

		c.stop()
		startMember(c)
		n, m = startMember(c)
		m.compare(n, "after a restart", want)
		n, m = startMember(c)
		m.compare(n, "the third member", want)
		for _, stock := range m.maps {
			n.await("the map accepts a new command", func() bool {
				_, _, err := stock.PutLeased(n.ctx, "leased", 1, decades)
				return err == nil
			})
		}
		time.Sleep(time.Minute) // The lists have no call that reports their upgrade.
		must(m.overfull.PushBack(n.ctx, 7))
		equal("the length of the overfull list", m.overfull.Len(), 7)
		must(m.full.PushBack(n.ctx, 4))
		equal("the length of the full list", m.full.Len(), 3)
		want = m.texts(n)

		c.stop()
		startMember(c)
		n, m = startMember(c)
		m.compare(n, "after the upgrade", want)
	})
}

// writeWithoutUpgrade checks the writes to a map whose log still has the command type of format 2.
func writeWithoutUpgrade(n *node, m *counts) {
	_, _, err := m.PutLeased(n.ctx, "leased", 1, decades)
	failsWith("a command without an equivalent in format 2", err, groups.ErrUnsupportedByMember)

	equal("Put replaces a value", must(m.Put(n.ctx, "item 0", -1)).OK, true)
	must(m.Update(n.ctx, "expires", addTen))
	must(m.Tx(n.ctx, func(tx *collections.Tx[string, int]) error {
		v, _ := tx.Get("expires")
		tx.Put("copy", v)
		return nil
	}))
	value, _ := m.Get("copy")
	equal("the result of Update and Tx", value, 11)
	expectTTL(n, m)
}

// expectTTL checks that an edit has kept the TTL of the key "expires". Format 2 has no such edit, so the writer must repeat the TTL.
func expectTTL(n *node, m *counts) {
	equal("an edited entry keeps its TTL", strings.Contains(export(n, m), `"expires":"2106-12-`), true)
}

// waitForLock passes a lock from holder to a waiter on another member.
func waitForLock(n *node, waiter, holder *collections.Lock) {
	lease := must(holder.Acquire(n.ctx))
	released := make(chan error, 1)
	time.AfterFunc(time.Second, func() { released <- lease.Release(context.WithoutCancel(n.ctx)) })
	acquireAbove(n, waiter, lease.Token())
	check(<-released)
}
