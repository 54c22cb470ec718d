package discovery

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/agent"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
)

// publishEnv makes the test binary publish one peer for each argument, in the given registry directory. An argument
// holds the number of a key and an incarnation.
const publishEnv = "MOSAIK_DISCOVERY_TEST_PUBLISH"

func init() {
	dir := os.Getenv(publishEnv)
	if dir == "" {
		return
	}
	for _, arg := range os.Args[1:] {
		var key byte
		var incarnation int64
		fmt.Sscan(arg, &key, &incarnation)
		p := id.PeerIDOf(keyOf(key))
		reg, err := local.Open(dir, id.Of("discovery test"), p)
		if err == nil {
			err = reg.Publish(PeerAddr{ID: p}, incarnation)
		}
		if err != nil {
			panic(err)
		}
	}
	fmt.Println("published")
	io.Copy(io.Discard, os.Stdin)
	os.Exit(0)
}

// watchVisitors returns a server and three peers, which the server's registry attributes to one child process.
func watchVisitors(t *testing.T, o nodeOptions) (server *testNode, visitors []*testNode, child *proctest.Process) {
	w := newSimNetwork(t)
	o.registry, o.RegistryDir = true, registryDir(t)
	server = w.start(o)
	cmd := proctest.Self(publishEnv + "=" + o.RegistryDir)
	cmd.Args = cmd.Args[:1]
	for range 3 {
		v := w.node(server)
		visitors, cmd.Args = append(visitors, v), append(cmd.Args, fmt.Sprint(w.keys, int64(v.host.Incarnation())))
	}
	child = proctest.Start(t, cmd)
	child.Expect("^published$")
	waitConverged(t, time.Minute, append(visitors, server)...)
	for _, v := range visitors {
		server.registry.watchPeer(peerInstance{v.self, v.host.Incarnation()})
	}
	return server, visitors, child
}

// The peers of a process share one watch, which ends after they have closed although the process keeps running.
func TestExitWatchEndsWithItsPeers(t *testing.T) {
	t.Parallel()
	server, visitors, _ := watchVisitors(t, nodeOptions{})
	r := server.registry
	sweep := func() (watches int) {
		r.exits.sweep(r.hasClosed)
		r.exits.mu.Lock()
		defer r.exits.mu.Unlock()
		return len(r.exits.watches)
	}
	for _, v := range visitors {
		v.stop()
		if n := sweep(); n != 1 {
			t.Fatalf("%d watches while the registry lists the peers, want 1", n)
		}
	}
	eventually(t, time.Minute, "the watch ends", func() bool {
		os.RemoveAll(server.cfg.RegistryDir)
		return sweep() == 0
	})
}

// All peers of an exited process are lost, and are not dialed after they expire.
func TestExitedPeersAreNotRemembered(t *testing.T) {
	t.Parallel()
	var skipped atomic.Int64
	started := time.Now()
	server, visitors, child := watchVisitors(t, nodeOptions{elapsed: func() time.Duration { return time.Since(started) + time.Duration(skipped.Load()) }})
	child.Kill()
	eventually(t, time.Minute, "the peers are lost", func() bool { return server.log.count("has exited") == len(visitors) })
	for _, v := range visitors {
		v.kill()
	}
	skipped.Store(int64(time.Hour))
	server.expire()
	if server.log.has("fell silent") {
		t.Error("the node keeps dialing peers that have exited")
	}
}

// A node's file lists its groups as soon as it has joined them, so the reader needs no connection to the node.
func TestLocalMembers(t *testing.T) {
	t.Parallel()
	o := nodeOptions{registry: true, RegistryDir: registryDir(t)}
	w, apart := newSimNetwork(t), newSimNetwork(t)
	apart.keys = 100
	reader, other, group := w.start(o), apart.start(o), id.Of("group")
	expect := func(when string, want int) {
		t.Helper()
		reader.registry.refreshRunning()
		if got, err := reader.LocalMembers(group, time.Time{}); err != nil || len(got) != want {
			t.Errorf("%s: members %v, %v; want %d", when, got, err, want)
		}
	}
	other.AddGroup(id.Of("unrelated"), "")
	expect("in another group", 0)
	other.AddGroup(group, "")
	expect("in the group", 1)
	other.RemoveGroups(group)
	expect("after leaving", 0)
}

// A node with another network secret shares the registry, but cannot have replaced a member.
func TestLocalMembersWithAnotherSecret(t *testing.T) {
	t.Parallel()
	w, group := newSimNetwork(t), id.Of("group")
	o := nodeOptions{registry: true, RegistryDir: registryDir(t)}
	reader := w.start(o)
	o.secret = "staging"
	w.start(o).AddGroup(group, "")
	eventually(t, time.Minute, "the node is registered, but is no member", func() bool {
		registered := reader.registry.refreshRunning().entries
		got, err := reader.LocalMembers(group, time.Time{})
		return len(registered) > 0 && len(got) == 0 && err == nil
	})
}

// The file of a node with too many groups lists none. Such a node may be a member unless its entry in the catalog shows otherwise.
func TestLocalMembersWithoutGroupsInRegistry(t *testing.T) {
	t.Parallel()
	server, visitors, child := watchVisitors(t, nodeOptions{})
	group := id.Of("group")
	visitors[0].AddGroup(group, "")
	visitors[1].stop() // the child keeps its file, so the registry lists a node that the catalog lacks
	eventually(t, time.Minute, "the member and the unknown node are listed", func() bool {
		got, _ := server.LocalMembers(group, time.Time{})
		return len(got) == 2 && got[0].PID == child.Pid() && got[0].Peer != visitors[2].self && got[1].Peer != visitors[2].self
	})
}

// A node that has failed to write its groups is a member if the catalog says so.
func TestLocalMembersWithOutdatedFile(t *testing.T) {
	t.Parallel()
	w, dir, group := newSimNetwork(t), registryDir(t), id.Of("group")
	server := w.start(nodeOptions{registry: true, RegistryDir: dir})
	member := w.node(server)
	reg := openRegistryAs(t, dir, member.self)
	reg.SetGroups(slices.Values([]id.ID{}))
	if err := reg.Publish(PeerAddr{ID: member.self}, int64(member.host.Incarnation())); err != nil {
		t.Fatal(err)
	}
	member.AddGroup(group, "")
	eventually(t, time.Minute, "the member is listed", func() bool {
		got, _ := server.LocalMembers(group, time.Time{})
		return len(got) == 1
	})
}

func openRegistryAs(t *testing.T, dir string, p PeerID) *local.Registry {
	t.Helper()
	reg, err := local.Open(dir, id.Of("discovery test"), p)
	if err != nil {
		t.Fatal(err)
	}
	return reg
}

// A missing directory is empty, but an unreadable directory may list a member.
func TestLocalMembersWithUnreadableDirectory(t *testing.T) {
	t.Parallel()
	r := new(hostRegistry)
	for range 2 {
		reg := openRegistryAs(t, registryDir(t), PeerID{1})
		os.Remove(reg.Path())
		r.regs = append(r.regs, reg)
	}
	if err := os.WriteFile(r.regs[1].Path(), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if r.refreshRunning().err == nil {
		t.Error("the list is empty without an error")
	}
}

// LocalMembers does not wait for a slow directory, and returns no list that is older than the caller requires.
func TestLocalMembersDuringSlowRead(t *testing.T) {
	t.Parallel()
	n, group := newSimNetwork(t).start(nodeOptions{registry: true, RegistryDir: registryDir(t)}), id.Of("group")
	n.registry.refreshRunning()
	n.registry.running.readMu.Lock()
	since := time.Now()
	_, err := n.LocalMembers(group, since)
	n.registry.running.readMu.Unlock()
	if !errors.Is(err, agent.ErrRegistryPending) {
		t.Errorf("error %v, want %v", err, agent.ErrRegistryPending)
	}
	eventually(t, time.Minute, "the registry loop reads the list", func() bool {
		_, err := n.LocalMembers(group, since)
		return err == nil
	})
}

// The list of the running nodes is read between an exit and its report.
func TestExitRefreshesLocalMembers(t *testing.T) {
	t.Parallel()
	server, _, child := watchVisitors(t, nodeOptions{})
	server.registry.refreshRunning()
	child.Kill()
	eventually(t, time.Minute, "the peers are lost", func() bool { return server.log.has("has exited") })
	if entries := server.registry.running.latest.Load().entries; len(entries) > 0 {
		t.Errorf("the list still has %v", entries)
	}
}

// The last groups in the catalog remain valid for a purged node until it touches its file again.
func TestLocalMembersAfterPurge(t *testing.T) {
	t.Parallel()
	var skipped atomic.Int64
	started, group := time.Now(), id.Of("group")
	server, visitors, _ := watchVisitors(t, nodeOptions{elapsed: func() time.Duration { return time.Since(started) + time.Duration(skipped.Load()) }})
	expect := func(what string, want int) {
		t.Helper()
		eventually(t, time.Minute, what, func() bool {
			server.registry.refreshRunning()
			got, err := server.LocalMembers(group, time.Time{})
			return err == nil && len(got) == want
		})
	}
	visitors[0].AddGroup(group, "")
	expect("the member is listed", 1)
	for _, v := range visitors {
		v.kill()
	}
	eventually(t, time.Minute, "the nodes are purged", func() bool {
		skipped.Add(int64(time.Hour))
		server.expire()
		return server.store.size() == 0
	})
	expect("only the member is listed", 1)
	later := time.Now().Add(time.Hour)
	if err := os.Chtimes(filepath.Join(server.registry.regs[0].Path(), visitors[1].self.String()), later, later); err != nil {
		t.Fatal(err)
	}
	expect("the node that has run since is listed too", 2)
}
