package monitor

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

// statusCodes returns all codes in a status. It fails the test if a reason or a note has no code.
func statusCodes(t *testing.T, n status.Node) (codes []status.Code) {
	t.Helper()
	one := func(message string, code status.Code) {
		if (message == "") != (code == "") {
			t.Errorf("the message %q has the code %q", message, code)
		}
		codes = append(codes, code)
	}
	list := func(messages []string, codes []status.Code) {
		if len(messages) != len(codes) {
			t.Fatalf("the messages %q have the codes %q", messages, codes)
		}
		for i := range messages {
			one(messages[i], codes[i])
		}
	}
	list(n.Notes, n.NoteCodes)
	for _, g := range n.Groups {
		one(g.Reason, g.Code)
		list(g.Notes, g.NoteCodes)
		for _, m := range g.Members {
			one(m.Reason, m.Code)
		}
	}
	for _, s := range n.Streams {
		one(s.Reason, s.Code)
		list(s.Refused, s.RefusedCodes)
	}
	for _, f := range n.Functions {
		one(f.Reason, f.Code)
	}
	return codes
}

// Running nodes report a code with every reason, and the codes arrive unchanged at a peer.
func TestNodesReportCodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 4)
		net.DiscoverAll(t.Context())
		check := func(_ any, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		// await waits until node 0 reports a code, and checks every status until then.
		await := func(want status.Code) {
			t.Helper()
			for start := time.Now(); !slices.Contains(statusCodes(t, net.Node(0).Status()), want); time.Sleep(tick) {
				if time.Since(start) > time.Minute {
					t.Fatalf("the status has no code %q:\n%v", want, net.Node(0).Status())
				}
			}
			remote, err := net.Node(3).StatusOf(t.Context(), net.Node(0).ID())
			check(nil, err)
			if !slices.Contains(statusCodes(t, remote), want) {
				t.Errorf("the status that a peer receives has no code %q:\n%v", want, remote)
			}
		}
		key := groups.RandomKey()
		join := func(i int) {
			check(groups.Join(net.Node(i), key, func() *adder { return new(adder) }, groups.ExpectMembers(3)))
		}

		join(0)
		await(status.CodeTooFewMembers)
		join(1)
		join(2)
		net.WaitFor("three voters", func() bool {
			s := net.Node(0).Status()
			statusCodes(t, s)
			return s.Groups[0].Online && s.Groups[0].Voters == 3
		})
		net.Isolate(1)
		net.Isolate(2)
		await(status.CodeQuorumLost)

		check(streams.Produce[int](net.Node(0), streams.Named("ticks")))
		await(status.CodeNoConsumer)
		check(streams.Consume[string](net.Node(3), streams.Named("ticks")))
		await(status.CodeSchemaMismatch)
		check(functions.NewCaller[int, int](net.Node(0), "double"))
		await(status.CodeNoHandler)
	})
}
