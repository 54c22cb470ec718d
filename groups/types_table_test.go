package groups_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/testnet"
)

// The tests in this file check the table of type changes in docs/guide/types.md. Each change is tested with an old and a new
// program in one group, with the new program on the old program's log, and with the new program on the old program's
// snapshot.

// receipts is a state machine that counts commands and records the last command as its program decodes it.
type receipts struct {
	Count int
	last  string
}

func newReceipts() *receipts { return new(receipts) }

func (*receipts) Signature() id.ID { return id.Of("receipts") }

func (rs *receipts) Apply(_ groups.ApplyContext, cmd any) []string {
	rs.Count++
	rs.last = toJSON(cmd)
	return nil
}

func (rs *receipts) Query(struct{}) []string { return []string{fmt.Sprint(rs.Count), rs.last} }

func (rs *receipts) Snapshot() (groups.View, error) {
	text, err := json.Marshal(rs)
	return groups.BytesView(text), err
}

func (rs *receipts) Restore(r io.Reader) error { return json.NewDecoder(r).Decode(rs) }

func toJSON(cmd any) string {
	text, _ := json.Marshal(cmd)
	return string(text)
}

type receiptsGroup struct {
	group *groups.Group[any, struct{}, []string]
	t     *testing.T
}

func joinReceipts(t *testing.T, net *mosaik.Network, key groups.Key, opts ...groups.Option) receiptsGroup {
	t.Helper()
	g, err := groups.Join(net, key, newReceipts, opts...)
	if err != nil {
		t.Fatal(err)
	}
	return receiptsGroup{g, t}
}

func (g receiptsGroup) execute(cmd any) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	_, err := g.group.Execute(ctx, cmd)
	return err
}

func (g receiptsGroup) mustExecute(cmd any) {
	g.t.Helper()
	if err := g.execute(cmd); err != nil {
		g.t.Fatalf("%s: %v", toJSON(cmd), err)
	}
}

func (g receiptsGroup) wantRejected(cmd any, outcome error, substr string) {
	g.t.Helper()
	err := g.execute(cmd)
	wantError(g.t, err, outcome, groups.ErrNotApplied)
	if !strings.Contains(err.Error(), substr) {
		g.t.Errorf("%s: %q does not contain %q", toJSON(cmd), err, substr)
	}
}

// wantTooOld checks that the program rejects the log that it was started with.
func (g receiptsGroup) wantTooOld(substr string) {
	g.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	_, err := g.group.Query(ctx, struct{}{}, groups.Strong)
	wantError(g.t, err, groups.ErrSchemaMismatch, groups.ErrNotApplied)
	if !strings.Contains(err.Error(), "older than the commands of the group") || !strings.Contains(err.Error(), substr) {
		g.t.Errorf("the error does not name what the program lacks: %v", err)
	}
}

// wantState checks the number of commands and the last command.
func (g receiptsGroup) wantState(count int, last any) {
	g.t.Helper()
	got := must(g.t, time.Minute, "query", func(ctx context.Context) (groups.Result[[]string], error) {
		return g.group.Query(ctx, struct{}{}, groups.Strong)
	})
	equal(g.t, "state", strings.Join(got.Value, " "), fmt.Sprint(count, " ", toJSON(last)))
}

// typeChange is a row of the table.
type typeChange struct {
	from, to groups.Option // the codecs of the old and the new program

	old   any // a command of the old program
	asNew any // old, as the new program reads it

	compatible any // a command of the new program while the old program is a member
	asOld      any // compatible, as the old program reads it

	newOnly    any    // a command of the new program that the old type cannot represent
	wantErr    string // expected in the error for newOnly; empty if the old type can represent all commands
	rejectsAll bool   // the old type cannot represent any new command
}

func (c typeChange) test(t *testing.T, name string) {
	t.Run(name, func(t *testing.T) {
		simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
			key, disk := groups.RandomKey(), groups.WithStorage(newFakeDisk())
			old := joinReceipts(t, net.Node(0), key, c.from, disk, groups.BootstrapAlone())
			old.mustExecute(c.old)
			now := joinReceipts(t, net.Node(1), key, c.to)
			now.wantState(1, c.asNew)
			count := 1
			if c.rejectsAll {
				now.wantRejected(c.compatible, groups.ErrUnsupportedByMember, c.wantErr)
			} else {
				now.mustExecute(c.compatible)
				count++
				old.wantState(count, c.asOld)
			}
			if c.wantErr != "" {
				now.wantRejected(c.newOnly, groups.ErrUnsupportedByMember, c.wantErr)
			}
			old.mustExecute(c.old)
			count++
			now.wantState(count, c.asNew)

			// Start the new program on the old program's log.
			now.group.Close()
			old.group.Close()
			now = joinReceipts(t, net.Node(0), key, c.to, disk)
			now.wantState(count, c.asNew)
			now.mustExecute(c.newOnly)
			now.wantState(count+1, c.newOnly)
			now.group.Close()
			if c.wantErr != "" {
				old = joinReceipts(t, net.Node(0), key, c.from, disk)
				old.wantTooOld("")
			}

			// Start the new program from the old program's snapshot.
			key = groups.RandomKey()
			old = joinReceipts(t, net.Node(0), key, c.from, smallRetention(64), groups.BootstrapAlone())
			for count = 0; !old.group.Status().LogCut; count++ {
				old.mustExecute(c.old)
				time.Sleep(100 * time.Millisecond)
			}
			now = joinReceipts(t, net.Node(1), key, c.to)
			within(t, time.Minute, "online", now.group.When().Online)
			old.mustExecute(c.old)
			now.wantState(count+1, c.asNew)
		})
	})
}

type (
	instruction interface{ instruct() }
	put         struct{ Key, Value string }
	remove      struct{ Key string }
)

func (put) instruct()    {}
func (remove) instruct() {}

func TestChangedCommands(t *testing.T) {
	type before struct {
		To    string
		Cents uint32
		Rate  float32
	}
	old := before{"a", 5, 0.5}
	type more struct {
		To    string
		Note  string
		Cents uint32
		Rate  float32
	}
	typeChange{
		from: commandsOf[before](), to: commandsOf[more](),
		old: old, asNew: more{"a", "", 5, 0.5}, compatible: more{"b", "", 6, 0.5}, asOld: before{"b", 6, 0.5},
		newOnly: more{"b", "x", 6, 0.5}, wantErr: "field Note",
	}.test(t, "an added field")
	type wider struct {
		To    string
		Cents uint64
		Rate  float32
	}
	typeChange{
		from: commandsOf[before](), to: commandsOf[wider](),
		old: old, asNew: wider{"a", 5, 0.5}, compatible: wider{"b", 6, 0.5}, asOld: before{"b", 6, 0.5},
		newOnly: wider{"b", 1 << 40, 0.5}, wantErr: "1099511627776 overflows uint32",
	}.test(t, "a wider integer")
	type double struct {
		To    string
		Cents uint32
		Rate  float64
	}
	typeChange{
		from: commandsOf[before](), to: commandsOf[double](),
		old: old, asNew: double{"a", 5, 0.5}, compatible: double{"b", 6, 0.5}, rejectsAll: true,
		newOnly: double{"b", 6, 0.1}, wantErr: "field Rate is written as float64 and read as float32",
	}.test(t, "float32 to float64")
	type optional struct {
		To    string
		Cents *uint32
		Rate  float32
	}
	typeChange{
		from: commandsOf[before](), to: commandsOf[optional](),
		old: old, asNew: optional{"a", new(uint32(5)), 0.5}, compatible: optional{"b", new(uint32(6)), 0.5}, asOld: before{"b", 6, 0.5},
		newOnly: optional{"b", nil, 0.5}, wantErr: "nil pointer",
	}.test(t, "T to *T")
	type moved struct {
		Rate  float32
		Price uint32 `mosaik:"Cents"`
		To    string
	}
	typeChange{
		from: commandsOf[before](), to: commandsOf[moved](),
		old: old, asNew: moved{0.5, 5, "a"}, compatible: moved{0.5, 6, "b"}, asOld: before{"b", 6, 0.5}, newOnly: moved{0.5, 7, "c"},
	}.test(t, "reordered fields and a renamed field with a tag")
	puts := codec.Member[instruction, put](0)
	typeChange{
		from: withBoxed(codec.Union(puts)), to: withBoxed(codec.Union(puts, codec.Member[instruction, remove](1))),
		old: put{"a", "1"}, asNew: put{"a", "1"}, compatible: put{"b", "2"}, asOld: put{"b", "2"}, newOnly: remove{"a"}, wantErr: "union member",
	}.test(t, "an added union member")
}

// A program with incompatible commands or a missing field cannot join the group, and does not modify the log on disk.
func TestIncompatibleCommandChanges(t *testing.T) {
	type before struct {
		To    string
		Cents uint32
	}
	type less struct{ To string }
	type renamed struct {
		To    string
		Price uint32
	}
	type text struct{ To, Cents string }
	testRejectedChange(t, "a removed field", before{"a", 5}, less{"b"}, "older than the commands of the group: field Cents", false)
	testRejectedChange(t, "a renamed field without a tag", before{"a", 5}, renamed{"b", 5}, "is written and not read", true)
	testRejectedChange(t, "another kind", before{"a", 5}, text{"b", "5"}, "field Cents is written as ", true)
}

func testRejectedChange[Old, New any](t *testing.T, name string, old Old, now New, substr string, joinFails bool) {
	t.Run(name, func(t *testing.T) {
		simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
			key, disk := groups.RandomKey(), groups.WithStorage(newFakeDisk())
			g := joinReceipts(t, net.Node(0), key, commandsOf[Old](), disk, groups.BootstrapAlone())
			g.mustExecute(old)
			joinReceipts(t, net.Node(1), key, commandsOf[New]()).wantRejected(now, groups.ErrNotApplied, substr)
			g.mustExecute(old)
			g.group.Close()
			if joinFails {
				_, err := groups.Join(net.Node(0), key, newReceipts, disk, commandsOf[New]())
				wantError(t, err, groups.ErrSchemaMismatch)
			} else {
				other := joinReceipts(t, net.Node(0), key, commandsOf[New](), disk)
				other.wantTooOld(substr)
				other.group.Close()
			}
			g = joinReceipts(t, net.Node(0), key, commandsOf[Old](), disk)
			g.wantState(2, old)
		})
	})
}
