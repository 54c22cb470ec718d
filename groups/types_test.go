package groups_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/testnet"
)

// The command types of two versions of a program.
type (
	payment struct {
		From, To string
		Amount   uint32
	}
	paymentWithNote struct {
		From, To string
		Amount   uint64
		Note     string
	}
)

// commandLog is a state machine that records its commands. It has the same signature for all command types.
type commandLog[C any] struct{ lines []string }

func (*commandLog[C]) Signature() id.ID { return id.Of("commandLog") }

func (l *commandLog[C]) Apply(_ groups.ApplyContext, cmd C) []string {
	l.lines = append(l.lines, strings.TrimRight(fmt.Sprint(cmd), " }")+"}")
	return nil
}

func (l *commandLog[C]) Query(struct{}) []string { return slices.Clone(l.lines) }

// versionedMember is a group handle of any program version, without its command type.
type versionedMember interface {
	ID() id.ID
	Status() groups.Status
	Backup(context.Context, io.Writer) (groups.Index, error)
	Close() error
	lines(t *testing.T) string
	online(t *testing.T)
	pay(amount int64, note string) error
	takes(amount int64, note string) bool
}

type typedMember[C any] struct {
	*groups.Group[C, struct{}, []string]
	command func(amount int64, note string) C
}

func joinCommandLog[C any](t *testing.T, net *mosaik.Network, key groups.Key, command func(int64, string) C, opts ...groups.Option) versionedMember {
	t.Helper()
	g, err := groups.Join(net, key, func() *commandLog[C] { return new(commandLog[C]) }, opts...)
	if err != nil {
		t.Fatal(err)
	}
	return typedMember[C]{g, command}
}

func joinOld(t *testing.T, net *mosaik.Network, key groups.Key, opts ...groups.Option) versionedMember {
	return joinCommandLog(t, net, key, func(n int64, _ string) payment { return payment{"a", "b", uint32(n)} }, opts...)
}

func joinNew(t *testing.T, net *mosaik.Network, key groups.Key, opts ...groups.Option) versionedMember {
	return joinCommandLog(t, net, key, func(n int64, note string) paymentWithNote { return paymentWithNote{"a", "b", uint64(n), note} }, opts...)
}

func (m typedMember[C]) online(t *testing.T) {
	t.Helper()
	within(t, time.Minute, "online", m.When().Online)
}

func (m typedMember[C]) pay(amount int64, note string) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	_, err := m.Execute(ctx, m.command(amount, note))
	return err
}

func (m typedMember[C]) takes(amount int64, note string) bool {
	return m.Supports(m.command(amount, note))
}

func (m typedMember[C]) lines(t *testing.T) string {
	t.Helper()
	return strings.Join(must(t, time.Minute, "query", func(ctx context.Context) (groups.Result[[]string], error) {
		return m.Query(ctx, struct{}{}, groups.Strong)
	}).Value, " ")
}

func mustPay(t *testing.T, g versionedMember, amount int, note string) {
	t.Helper()
	if err := g.pay(int64(amount), note); err != nil {
		t.Fatalf("%d %q: %v\n%s", amount, note, err, g.Status())
	}
}

// wantUnsupportedByMember checks that a command fails with ErrUnsupportedByMember, and that the error contains all
// substrings.
func wantUnsupportedByMember(t *testing.T, g versionedMember, amount int64, note string, substr ...string) {
	t.Helper()
	err := g.pay(amount, note)
	wantError(t, err, groups.ErrUnsupportedByMember, groups.ErrNotApplied)
	for _, text := range substr {
		if !strings.Contains(err.Error(), text) {
			t.Errorf("%q does not contain %q", err, text)
		}
	}
}

// A field can be added to a command in a rolling restart. While both programs run, the group accepts the commands that
// both support.
func TestCommandsChangeWhileMembersRestart(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		key := groups.RandomKey()
		gs := []versionedMember{joinOld(t, net.Node(0), key), joinOld(t, net.Node(1), key), joinOld(t, net.Node(2), key)}
		want := ""
		pays := func(g versionedMember, amount int, note string) {
			t.Helper()
			mustPay(t, g, amount, note)
			line := fmt.Sprintf("{a b %d}", amount)
			if note != "" {
				line = fmt.Sprintf("{a b %d %s}", amount, note)
			}
			want = strings.TrimSpace(want + " " + line)
			for i, g := range gs {
				equal(t, fmt.Sprintf("member %d", i), g.lines(t), want)
			}
		}
		for _, g := range gs {
			g.online(t)
		}
		pays(gs[0], 1, "")
		for i := range gs {
			if err := gs[i].Close(); err != nil {
				t.Fatal(err)
			}
			gs[i] = joinNew(t, net.Node(i), key)
			gs[i].online(t)
			pays(gs[i], 10+i, "")
			if i < 2 {
				pays(gs[2], 20+i, "")
				wantUnsupportedByMember(t, gs[i], 30, "lunch", "field Note", "runs an older program")
				wantUnsupportedByMember(t, gs[i], 1<<40, "", "overflows uint32")
				if gs[i].takes(30, "lunch") || gs[i].takes(1<<40, "") || !gs[i].takes(30, "") {
					t.Errorf("member %d: Supports returned the wrong result", i)
				}
				for n := range gs {
					wantUpgradeStatus(t, net.Node(n), gs[n], i)
				}
			}
		}
		time.Sleep(2 * time.Second)
		if !gs[0].takes(40, "lunch") {
			t.Error("Supports is false although all members support the new field")
		}
		pays(gs[0], 40, "lunch")
		for _, g := range gs {
			if st := g.Status(); strings.Contains(st.Note, "older") || st.NextType != "" || !strings.Contains(st.Type, "Note string") {
				t.Errorf("types %q and %q\n%s", st.Type, st.NextType, st)
			}
		}

		// A rollback is impossible once the new type is active.
		if err := gs[1].Close(); err != nil {
			t.Fatal(err)
		}
		late := joinOld(t, net.Node(1), key)
		time.Sleep(10 * time.Second)
		if st := late.Status(); st.Online || !strings.Contains(st.Reason, "cannot join: this program is older than the commands of the group: field Amount") {
			t.Errorf("an old program in a group with new commands: %s", st)
		}
		if err := late.Close(); err != nil {
			t.Fatal(err)
		}
		gs[1] = joinNew(t, net.Node(1), key)
		pays(gs[1], 50, "dinner")
	})
}

// wantUpgradeStatus checks that a member reports the active type, the next type and the outdated members, in the
// group's status and in the node's status. The members up to index latest run the new program.
func wantUpgradeStatus(t *testing.T, node *mosaik.Network, g versionedMember, latest int) {
	t.Helper()
	const inForce, next = "{From string, To string, Amount u32}", "{From string, To string, Amount u64, Note string}"
	st, outdated := g.Status(), 0
	for _, m := range st.Members {
		if m.Outdated {
			outdated++
		}
	}
	if st.Type != inForce || st.NextType != next || outdated != 2-latest || !strings.Contains(st.Note, "runs an older program") {
		t.Errorf("types %q and %q, %d outdated\n%s", st.Type, st.NextType, outdated, st)
	}
	nodeStatus, outdated := node.Status().Groups[0], 0
	for _, m := range nodeStatus.Members {
		if m.Outdated {
			outdated++
		}
	}
	if nodeStatus.Type != inForce || nodeStatus.NextType != next || outdated != 2-latest {
		t.Errorf("node status: %+v", nodeStatus)
	}
}

// A member can be rolled back as long as not all members have run the new program.
func TestRollbackDuringUpgrade(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		key := groups.RandomKey()
		gs := []versionedMember{joinOld(t, net.Node(0), key), joinOld(t, net.Node(1), key), joinNew(t, net.Node(2), key)}
		for i, g := range gs {
			g.online(t)
			mustPay(t, g, i+1, "")
		}
		time.Sleep(3 * time.Second)
		wantUnsupportedByMember(t, gs[2], 4, "lunch", "field Note")
		gs[2].Close()
		gs[2] = joinOld(t, net.Node(2), key)
		mustPay(t, gs[2], 5, "")
		for _, g := range gs {
			equal(t, "state", g.lines(t), "{a b 1} {a b 2} {a b 3} {a b 5}")
		}
	})
}

// A command that was submitted before its member joined the group is applied on all members or on none.
func TestCommandBeforeTheGroupIsKnown(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		key := groups.RandomKey()
		old := joinOld(t, net.Node(0), key)
		mustPay(t, old, 1, "")
		g := joinNew(t, net.Node(1), key)
		done := make(chan error, 1)
		go func() { done <- g.pay(2, "lunch") }()
		wantError(t, <-done, groups.ErrUnsupportedByMember)
		mustPay(t, g, 3, "")
		for _, g := range []versionedMember{old, g} {
			equal(t, "state", g.lines(t), "{a b 1} {a b 3}")
		}
	})
}

// Two histories with different program versions merge once their command types are compatible, and no acknowledged
// command is lost.
func TestHistoriesOfDifferentTypesMerge(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		key, merge := groups.RandomKey(), groups.MergeRepropose()
		net.Isolate(2)
		gs := []versionedMember{joinOld(t, net.Node(0), key, merge), joinOld(t, net.Node(1), key, merge), joinNew(t, net.Node(2), key, merge)}
		for i := range 5 {
			mustPay(t, gs[i%2], i, "")
		}
		mustPay(t, gs[2], 7, "lunch")
		net.Heal()
		time.Sleep(20 * time.Second)
		equal(t, "the new one", gs[2].lines(t), "{a b 7 lunch}")
		if st := gs[2].Status(); !strings.Contains(st.Note, "once all its members know the commands of this history") {
			t.Errorf("the status does not report why the merge is delayed: %s", st)
		}
		net.Isolate(2) // keeps the first restarted member from joining the other history
		for i := range 2 {
			gs[i].Close()
			gs[i] = joinNew(t, net.Node(i), key, merge)
			gs[i].online(t)
		}
		net.Heal()
		time.Sleep(20 * time.Second)
		for i, g := range gs {
			equal(t, fmt.Sprintf("member %d", i), g.lines(t), "{a b 0} {a b 1} {a b 2} {a b 3} {a b 4} {a b 7 lunch}")
		}
	})
}

// With WaitForUpgrade, a call is applied once all members support its command.
func TestCallsWaitForTheUpgrade(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		key := groups.RandomKey()
		old := joinOld(t, net.Node(0), key)
		mustPay(t, old, 1, "")
		g := joinNew(t, net.Node(1), key, groups.WaitForUpgrade())
		g.online(t)
		done := make(chan error, 1)
		go func() { done <- g.pay(2, "lunch") }()
		time.Sleep(5 * time.Second)
		select {
		case err := <-done:
			t.Fatalf("a call did not wait: %v", err)
		default:
		}
		mustPay(t, g, 3, "")
		old.Close()
		old = joinNew(t, net.Node(0), key)
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		for _, g := range []versionedMember{old, g} {
			equal(t, "state", g.lines(t), "{a b 1} {a b 3} {a b 2 lunch}")
		}
	})
}

// A member that is down blocks new command types until it is removed.
func TestDownMemberBlocksNewCommands(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		key := groups.RandomKey()
		gs := []versionedMember{joinOld(t, net.Node(0), key), joinOld(t, net.Node(1), key), joinOld(t, net.Node(2), key)}
		for i, g := range gs {
			g.online(t)
			mustPay(t, g, i, "")
		}
		for i := range 2 {
			gs[i].Close()
			gs[i] = joinNew(t, net.Node(i), key)
			gs[i].online(t)
		}
		for gs[0].Status().Voters < 3 {
			time.Sleep(100 * time.Millisecond)
		}
		net.Isolate(2)
		wantUnsupportedByMember(t, gs[0], 10, "lunch", "field Note")
		within(t, time.Minute, "all know the note", func(ctx context.Context) error {
			for {
				if err := gs[0].pay(10, "lunch"); !errors.Is(err, groups.ErrUnsupportedByMember) {
					return err
				}
				select {
				case <-time.After(time.Second):
				case <-ctx.Done():
					return ctx.Err()
				}
			}
		})
		equal(t, "state", gs[1].lines(t), "{a b 0} {a b 1} {a b 2} {a b 10 lunch}")
	})
}

// A history with old programs does not merge into a history that they cannot read, because its members would fail.
func TestMergeWaitsForUpgrade(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		key, merge := groups.RandomKey(), groups.MergeRepropose()
		net.Isolate(1)
		gs := []versionedMember{joinOld(t, net.Node(0), key, merge), joinNew(t, net.Node(1), key, merge)}
		mustPay(t, gs[0], 1, "")
		for i := range 5 { // the longer history wins
			mustPay(t, gs[1], i, "lunch")
		}
		net.Heal()
		time.Sleep(20 * time.Second)
		mustPay(t, gs[0], 2, "")
		equal(t, "the old one", gs[0].lines(t), "{a b 1} {a b 2}")
		if st := gs[0].Status(); !strings.Contains(st.Note, "once all members of this history know its commands") {
			t.Errorf("the status does not report why the merge is delayed: %s", st)
		}
	})
}
