package platforms

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
)

// The README's demo survives the loss of its leader.
func TestDemo(t *testing.T) {
	out := proctest.MustRun(t, newHost(t, *target).command("./examples/demo"))
	if want := "Every acknowledged command is in the group, once"; !strings.Contains(out, want) {
		t.Errorf("the output lacks %q:\n%s", want, out)
	}
}

// The map of the README's first program keeps its quorum when one of two processes is stopped or killed.
func TestFirstProgram(t *testing.T) {
	h := newHost(t, *target)
	visit := func(count int, others ...*proctest.Process) *proctest.Process {
		started := proctest.Start(t, h.command("./examples/visits"))
		for _, p := range append(others, started) {
			p.Expect(fmt.Sprintf("^home %d$", count))
		}
		return started
	}
	first := visit(1)
	second := visit(2, first)
	h.awaitVoters("my-network", 2)
	first.Kill()
	third := visit(3, second)
	h.awaitVoters("my-network", 2)
	stop(second)
	visit(4, third)
}

// A store keeps every acknowledged write when its node is killed during writes, and so does a restored backup.
func TestStore(t *testing.T) {
	h := newHost(t, *target)
	const data = "Müller's data"
	acknowledged := make(map[string]string)
	for round := range 3 {
		n := h.startNode(data)
		n.check(acknowledged)
		n.retry("PUT", entry("ready"), "true")
		for i := 0; ; i++ {
			if i == 100 {
				time.AfterFunc(50*time.Millisecond, n.Kill)
			}
			key := fmt.Sprint(round, "-", i)
			value := fmt.Sprintf("%q", strings.Repeat(key, 1000))
			if _, err := n.request("PUT", entry(key), value); err != nil {
				if i < 100 {
					t.Fatal(err)
				}
				break
			}
			acknowledged[key] = value
		}
		n.Kill()
	}
	n := h.startNode(data)
	n.check(acknowledged)
	h.mosaik("backup", "shop", "saved")
	stop(n.Process)
	h.mosaik("verify", "saved")
	h.mosaik("restore", "saved", "--data", "restored")
	h.startNode("restored").check(acknowledged)
}

// Two emulated nodes and a native node form a durable group. Each node is killed in turn, and catches up with the writes
// that it has missed. The values do not fit into 32 bits.
func TestMixedGroup(t *testing.T) {
	hosts := []*host{newHost(t, native), newHost(t, *target), newHost(t, *target)}
	addrs := []string{"127.0.0.1:7401", "127.0.0.1:7402", "127.0.0.1:7403"}
	nodes := make([]*node, len(hosts))
	start := func(i int) {
		nodes[i] = hosts[i].startNode("data", "--members", "3", "--listen", addrs[i], "--peer", strings.Join(addrs, ","))
	}
	want := make(map[string]string)
	write := func(n *node) {
		for range 10 {
			key, value := fmt.Sprint("k", len(want)), fmt.Sprint(1<<62+int64(len(want)))
			n.retry("PUT", entry(key), value)
			want[key] = value
		}
	}
	for i := range nodes {
		start(i)
	}
	for _, n := range nodes {
		n.retry("GET", "/ready", "")
		write(n)
	}
	hosts[0].awaitVoters("shop", 3)
	for i := range nodes {
		nodes[i].Kill()
		write(nodes[(i+1)%len(nodes)])
		start(i)
		nodes[i].check(want)
	}
	t.Log(hosts[0].mosaik("compare", "shop"))
}
