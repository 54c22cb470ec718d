package main

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

// TestStatusCommands checks that status, peers, groups and streams show the nodes of a real network, and that those
// nodes do not list the command's node.
func TestStatusCommands(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for seconds")
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	net := testnet.Loopback(t, 0)
	for _, name := range []string{"one", "two", "three"} {
		net.Add(mosaik.WithName(name), mosaik.WithSecret("a long secret"), mosaik.WithTags("shop"))
	}
	net.DiscoverAll(ctx)
	key := groups.RandomKey()
	var members []*groups.Group[int64, struct{}, int64]
	for _, n := range net.Nodes() {
		g, err := groups.Join(n, key, func() *counter { return new(counter) }, groups.WithConsensus(groups.Consensus{BootstrapDelay: 100 * time.Millisecond}))
		if err != nil {
			t.Fatal(err)
		}
		members = append(members, g)
	}
	p, err := streams.Produce[string](net.Node(0), streams.Named("prices"))
	if err != nil {
		t.Fatal(err)
	}
	c, err := streams.Consume[string](net.Node(1), streams.Named("prices"))
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Send(ctx, "ETH 1"); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Recv(ctx); err != nil {
		t.Fatal(err)
	}
	if _, err := members[0].Execute(ctx, 1); err != nil {
		t.Fatal(err)
	}
	net.WaitFor("all members are voters and have committed the command", func() bool {
		for _, g := range members {
			if st := g.Status(); !st.Online || st.Voters != 3 || st.Committed != 1 {
				return false
			}
		}
		return true
	})

	connectArgs := []string{net.Name(), "--peer", net.Node(2).Addr().String(), "--secret", "a long secret"}
	show := func(args ...string) string {
		t.Helper()
		text, err := run(t, append(args, connectArgs...)...)
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	leader, _ := members[0].Leader()
	leaderStatus := net.Node(net.IndexOf(leader)).Status()
	mustContain(t, show("status"), "3 nodes, 1 group, 1 stream\n", leaderStatus.Label(), "counter (", "3 of 3", "prices")
	mustContain(t, show("peers"), "3 nodes\n", "one (", "two (", "three (", "127.0.0.1:", "shop")
	mustContain(t, show("groups"), "is online: 1 command, ", leaderStatus.Label()+"  ", "leader", "follower")
	mustContain(t, show("streams"), "prices: 1 producer, 1 consumer\n", net.Node(0).Status().Name, "WAITING")
	for _, command := range []string{"status", "peers", "groups", "streams"} {
		var all status.Network
		if err := json.Unmarshal([]byte(show(command, "--json")), &all); err != nil {
			t.Fatal(err)
		}
		if len(all.Nodes) != 3 || !all.Nodes[0].Answered || len(all.Groups) != 1 || all.Groups[0].Leader != leader || len(all.Groups[0].Notes) != 0 || len(all.Streams) != 2 {
			t.Errorf("%s --json: %+v", command, all)
		}
	}
	for _, n := range net.Nodes() {
		if st := n.Status(); st.Known != 2 || len(st.Notes) != 0 {
			t.Errorf("the command changed a node's status: it knows %d peers\n%s", st.Known, st)
		}
	}

	// --watch reports the loss of a node.
	watching, interrupt := context.WithCancel(ctx)
	defer interrupt()
	r, w := io.Pipe()
	done := make(chan error, 1)
	go func() {
		root := rootCommand()
		root.SetArgs(append([]string{"status", "--watch", "--json"}, connectArgs...))
		root.SetOut(w)
		err := root.ExecuteContext(watching)
		w.Close()
		done <- err
	}()
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, 1<<20)
	next := func() (all status.Network) {
		t.Helper()
		if !lines.Scan() {
			t.Fatal("the watch stopped: ", lines.Err())
		}
		if err := json.Unmarshal(lines.Bytes(), &all); err != nil {
			t.Fatal(err)
		}
		return all
	}
	if first := next(); len(first.Nodes) != 3 {
		t.Errorf("got %d nodes in the first update, want 3", len(first.Nodes))
	}
	gone := net.IndexOf(leader)
	net.Kill(gone)
	for {
		all := next()
		if len(all.Groups) == 1 && all.Groups[0].Online && all.Groups[0].Leader != leader && strings.Contains(strings.Join(all.Groups[0].Notes, "\n"), leaderStatus.Label()) {
			break
		}
	}
	interrupt()
	go io.Copy(io.Discard, r)
	if err := <-done; err != nil {
		t.Errorf("interrupted watch: got %v, want nil", err)
	}
}

// TestStatusWithoutNodes checks that the command fails with troubleshooting hints if it finds no node.
func TestStatusWithoutNodes(t *testing.T) {
	net := testnet.Loopback(t, 0)
	net.Add(mosaik.WithSecret("right"))
	t.Setenv(mosaik.SecretEnv, "wrong")
	var text string
	var err error
	for _, wait := range []string{"200ms", "2s", "20s"} { // retry until the node has rejected the secret
		if text, err = run(t, "status", net.Name(), "--wait", wait, "--peer", net.Node(0).Addr().String()); err == nil {
			t.Fatalf("found a node despite the wrong secret:\n%s", text)
		}
		if strings.Contains(err.Error(), "rejected") {
			break
		}
	}
	mustContain(t, err.Error(), "no node of network", "another network secret", "--peer", "--secret")
	t.Setenv(mosaik.SecretEnv, "right")
	if text, err = run(t, "status", net.Name(), "--peer", net.Node(0).Addr().String()); err != nil {
		t.Fatal(err)
	}
	mustContain(t, text, "1 node, 0 groups, 0 streams")
	if text, err := run(t, "peers"); err == nil || !strings.Contains(err.Error(), "usage: mosaik peers NETWORK") {
		t.Errorf("without a network: %s, %v", text, err)
	}
}
