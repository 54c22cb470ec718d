package fake_test

import (
	"context"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/tickets"
	"github.com/mosaik-go/mosaik/tickets/attest"
	"github.com/mosaik-go/mosaik/tickets/attest/fake"
)

func TestMain(m *testing.M) { os.Exit(leak.Check(m.Run())) }

// runOnNodes runs a test on four nodes in virtual time. Nodes 0 and 1 attest the expected program, node 2 attests a
// different program, and node 3 has no ticket. The tickets are renewed throughout the test.
func runOnNodes(t *testing.T, test func(*testing.T, *testnet.Sim, tickets.Validator)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 4)
		net.DiscoverAll(t.Context())
		expected, modified := fake.Guest{Program: "orders 1"}, fake.Guest{Program: "orders 1, changed"}
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		for i, guest := range []fake.Guest{expected, expected, modified} {
			go attest.Keep(ctx, net.Node(i), guest, time.Minute)
		}
		v, err := attest.Require(fake.NewVerifier(), attest.Accept(expected.Profile()))
		if err != nil {
			t.Fatal(err)
		}
		test(t, net, v)
	})
}

// A consumer accepts only the producer that attests the expected program, even after the first ticket has expired. Its
// status names the component that differs.
//
// spec: tickets/tdx/stream_consumer
func TestStreamRequiresAttestation(t *testing.T) {
	runOnNodes(t, func(t *testing.T, net *testnet.Sim, v tickets.Validator) {
		in, err := streams.Consume[string](net.Node(0), streams.RequireTicket(v))
		if err != nil {
			t.Fatal(err)
		}
		for _, node := range net.Nodes()[1:] {
			if _, err := streams.Produce[string](node); err != nil {
				t.Fatal(err)
			}
		}
		for range 5 {
			time.Sleep(time.Minute)
			if p := in.Producers(); len(p) != 1 || p[0].Producer() != net.Node(1).ID() {
				t.Fatalf("connected to %v", p)
			}
		}
		if status := in.Status().String(); !strings.Contains(status, "program differs") {
			t.Errorf("the status does not name the program: %s", status)
		}
	})
}

func TestFunctionRequiresAttestation(t *testing.T) {
	runOnNodes(t, func(t *testing.T, net *testnet.Sim, v tickets.Validator) {
		echo := func(_ context.Context, s string) (string, error) { return s, nil }
		if _, err := functions.Serve(net.Node(0), "echo", echo, functions.RequireCallerTicket(v)); err != nil {
			t.Fatal(err)
		}
		for i, node := range net.Nodes()[1:] {
			c, err := functions.NewCaller[string, string](node, "echo")
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			got, err := c.Call(ctx, "x")
			cancel()
			if accepted := err == nil && got == "x"; accepted != (i == 0) {
				t.Errorf("node %d: %q, %v", i+1, got, err)
			}
		}
	})
}

// A map replicates only to the nodes that attest the expected program.
func TestMapRequiresAttestation(t *testing.T) {
	runOnNodes(t, func(t *testing.T, net *testnet.Sim, v tickets.Validator) {
		open := func(node *mosaik.Network) *collections.Map[string, int] {
			m, err := collections.NewMap[string, int](node, "prices", collections.RequireTicket(v))
			if err != nil {
				t.Fatal(err)
			}
			return m
		}
		all := []*collections.Map[string, int]{open(net.Node(0))}
		if _, err := all[0].Put(t.Context(), "a", 1); err != nil {
			t.Fatal(err)
		}
		for _, node := range net.Nodes()[1:] {
			all = append(all, open(node))
		}
		time.Sleep(20 * time.Second)
		for i, m := range all {
			if got, _ := m.Get("a"); (got == 1) != (i < 2) {
				t.Errorf("node %d has %d", i, got)
			}
		}
	})
}
