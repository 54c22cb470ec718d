package groups_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

// After one of two voters is lost, the survivor and a joining node both report the missing voter and the remedy, in
// their status and in the errors of all calls.
func TestQuorumLossIsReported(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		key := groups.RandomKey()
		gs := []*counterGroup{join(t, net.Node(0), key), join(t, net.Node(1), key)}
		waitForMembership(t, gs)
		gone := net.Node(1).ID()
		sent := make(chan error)
		net.PowerOff(1)
		go func() {
			_, err := gs[0].Execute(t.Context(), 1)
			sent <- err
		}()
		if err := <-sent; !errors.Is(err, groups.ErrOutcomeUnknown) || !strings.Contains(err.Error(), "1 of 2 voters reachable, 2 needed") {
			t.Errorf("a call in flight when the other voter was lost: %v", err)
		}
		late := join(t, net.Node(2), key)
		const reason = "1 of 2 voters reachable, 2 needed; missing: "
		for name, g := range map[string]*counterGroup{"the survivor": gs[0], "the newcomer": late} {
			net.WaitFor(name+" reports the reason", func() bool { return strings.Contains(g.Status().Reason, reason) })
			time.Sleep(time.Second)
			st := g.Status()
			if len(st.Missing) != 1 || st.Missing[0].Peer != gone || time.Since(st.Missing[0].Seen) > time.Minute {
				t.Errorf("%s: missing %+v", name, st.Missing)
			}
			for call, err := range map[string]error{
				"execute": func() error { _, err := g.Execute(t.Context(), 1); return err }(),
				"feed":    func() error { _, err := g.Feed(t.Context(), 1); return err }(),
				"query":   func() error { _, err := g.Query(t.Context(), struct{}{}, groups.Strong); return err }(),
				"a canceled query": func() error {
					ctx, cancel := context.WithTimeout(t.Context(), time.Second)
					defer cancel()
					_, err := g.Query(ctx, struct{}{}, groups.Strong)
					return err
				}(),
				"a transfer": g.LeadershipTransfer(t.Context(), net.Node(0).ID()),
			} {
				t.Logf("%s: %v", name, err)
				for _, want := range []string{reason, gone.Short(), "not reachable, last seen ", "call Recover"} {
					if err == nil || !strings.Contains(err.Error(), want) {
						t.Errorf("%s: %s: %v, without %q", name, call, err, want)
						break
					}
				}
			}
		}
		t.Log(late.Status())
		plan, err := gs[0].RecoveryPlan(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if err := gs[0].Recover(t.Context(), plan); err != nil {
			t.Fatal(err)
		}
		within(t, 10*time.Second, "the newcomer is a member", late.When().Online)
		if st := late.Status(); st.Reason != "" || len(st.Missing) != 0 {
			t.Errorf("after the recovery: %q, %+v", st.Reason, st.Missing)
		}
	})
}
