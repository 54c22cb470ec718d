package pebble_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/testnet"
)

// recorder is a state machine for commands of any type, with a fixed signature. It records the printed form of each
// command.
type recorder[C any] struct{ lines []string }

func newRecorder[C any]() *recorder[C] { return new(recorder[C]) }

func (*recorder[C]) Signature() id.ID { return id.Of("tape") }

func (r *recorder[C]) Apply(_ groups.ApplyContext, cmd C) []string {
	r.lines = append(r.lines, fmt.Sprint(cmd))
	return nil
}

func (r *recorder[C]) Query(struct{}) []string { return slices.Clone(r.lines) }

// These types are versions of a program's commands.
type (
	move     struct{ From, To, Amount uint32 }
	transfer struct {
		Source uint32 `mosaik:"From"`
		Target uint32 `mosaik:"To"`
		Amount uint32
	}
	moveWithNote struct {
		From, To, Amount uint32
		Note             string
	}
	moveBack struct{ To, From, Amount uint32 }

	action interface{ action() }
	set    struct{ Key, Value string }
	unset  struct{ Key string }
)

func (set) action()   {}
func (unset) action() {}

func actions(cases ...codec.Case[action]) groups.Option {
	return groups.WithCodec(codec.Must(codec.Union(cases...)))
}

// schemaNode is a node with a store. It joins one group with different command types, as different programs would.
type schemaNode struct {
	t     *testing.T
	net   *testnet.Net
	store logstore.Store
	key   groups.Key
}

func newSchemaNode(t *testing.T) *schemaNode {
	s := &schemaNode{t: t, net: vtime.Net(t, 0), key: groups.RandomKey(), store: open(t, t.TempDir())}
	t.Cleanup(func() {
		if len(s.net.Up()) > 0 {
			s.net.Close(0)
		}
		s.store.Close()
	})
	s.net.Add(mosaik.WithStorage(s.store))
	return s
}

func (s *schemaNode) context() context.Context {
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	s.t.Cleanup(cancel)
	return ctx
}

func joinRecorder[C any](s *schemaNode, opts ...groups.Option) (*groups.Group[C, struct{}, []string], error) {
	opts = append([]groups.Option{groups.WithConsensus(groups.Consensus{BootstrapDelay: 200 * time.Millisecond, Patience: time.Minute})}, opts...)
	return groups.Join(s.net.Node(0), s.key, newRecorder[C], opts...)
}

// checkRuns joins with the command type C, executes cmd, and checks that the state consists of had followed by cmd.
func checkRuns[C any](s *schemaNode, had []string, cmd C, opts ...groups.Option) {
	s.t.Helper()
	ctx := s.context()
	g, err := joinRecorder[C](s, opts...)
	if err != nil {
		s.t.Fatal(err)
	}
	defer g.Close()
	if _, err := g.Execute(ctx, cmd); err != nil {
		s.t.Fatalf("%T: %v\n%s", cmd, err, g.Status())
	}
	if got, err := g.Query(ctx, struct{}{}, groups.Strong); err != nil || !slices.Equal(got.Value, append(had, fmt.Sprint(cmd))) {
		s.t.Fatalf("%T reads %q, %v, want %q and one more", cmd, got.Value, err, had)
	}
}

// checkRejected checks that joining with the command type C fails and leaves the store unchanged. The error must
// contain all strings in wantInErr.
func checkRejected[C any](s *schemaNode, wantInErr []string, opts ...groups.Option) {
	s.t.Helper()
	before := inspectOnlyGroup(s.t, s.store)
	_, err := joinRecorder[C](s, opts...)
	if !errors.Is(err, groups.ErrSchemaMismatch) {
		s.t.Fatalf("%T: %v", *new(C), err)
	}
	for _, x := range wantInErr {
		if !strings.Contains(err.Error(), x) {
			s.t.Errorf("%q does not contain %q", err, x)
		}
	}
	if after := inspectOnlyGroup(s.t, s.store); !reflect.DeepEqual(after, before) {
		s.t.Errorf("the store had %+v, and then %+v", before, after)
	}
}

// checkOutdated joins with a command type C that is older than the commands in the log, and checks that the group fails
// for that reason.
func checkOutdated[C any](s *schemaNode, lacks string, opts ...groups.Option) {
	s.t.Helper()
	g, err := joinRecorder[C](s, opts...)
	if err != nil {
		s.t.Fatal(err)
	}
	defer g.Close()
	_, err = g.Query(s.context(), struct{}{}, groups.Strong)
	if !errors.Is(err, groups.ErrSchemaMismatch) || !strings.Contains(err.Error(), "older than the commands of the group: "+lacks) {
		s.t.Errorf("%T: %v", *new(C), err)
	}
}

// Fields of commands may be reordered and added. A program that lacks a field that the group uses applies no commands.
func TestCommandsOnDiskMayChange(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		s := newSchemaNode(t)
		checkRuns(s, nil, move{1, 2, 3})
		checkRuns(s, []string{"{2 1 3}"}, moveBack{5, 4, 6})
		checkRuns(s, []string{"{1 2 3}", "{4 5 6}"}, move{7, 8, 9})
		checkRuns(s, []string{"{1 2 3 }", "{4 5 6 }", "{7 8 9 }"}, moveWithNote{10, 11, 12, "lunch"})
		checkOutdated[move](s, "field Note")
		s.net.Close(0)
		s.net.Restart(0)
		checkOutdated[moveBack](s, "field Note")
		checkRuns(s, []string{"{1 2 3 }", "{4 5 6 }", "{7 8 9 }", "{10 11 12 lunch}"}, moveWithNote{13, 14, 15, ""})
	})
}

// A log cannot be opened with an incompatible command type, even if the signature is the same. A program with a
// compatible type can continue, whatever its Go types are named.
func TestIncompatibleCommandTypeIsRejected(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		s := newSchemaNode(t)
		checkRuns(s, nil, move{1, 2, 3})
		if got := inspectOnlyGroup(t, s.store).Schema; got != "postcard/1 {From u32, To u32, Amount u32}" {
			t.Errorf("the stored schema is %q", got)
		}
		checkRejected[[3]uint32](s, []string{"{From u32, To u32, Amount u32}", "[3]u32", "another Signature"}) // the same bytes
		checkRejected[string](s, []string{"string"})
		checkRejected[move](s, []string{"cbor/1"}, groups.WithCodec(codec.Must(codec.CBOR[move]())))
		s.net.Close(0)
		s.net.Restart(0)
		checkRejected[string](s, nil)
		checkRuns(s, []string{"{1 2 3}"}, transfer{4, 5, 6})
		checkRuns(s, []string{"{1 2 3}", "{4 5 6}"}, move{7, 8, 9})
	})
}

// A union may gain members, but existing members must not be removed or changed.
func TestUnionsOfCommandsMayGrow(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		s := newSchemaNode(t)
		sets := codec.Member[action, set](0)
		checkRuns[action](s, nil, set{"a", "1"}, actions(sets))
		checkRuns[action](s, []string{"{a 1}"}, unset{"a"}, actions(sets, codec.Member[action, unset](4)))
		checkOutdated[action](s, "", actions(sets))
		checkRejected[action](s, nil, actions(sets, codec.Member[action, unset](5)))
		checkRuns[action](s, []string{"{a 1}", "{a}"}, unset{"b"}, actions(sets, codec.Member[action, unset](4)))
	})
}

// With a tolerant codec, the command type may change freely.
func TestTolerantCommandsMayChange(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		s := newSchemaNode(t)
		checkRuns(s, nil, move{1, 2, 3}, groups.WithCodec(codec.Must(codec.CBOR[move]())))
		checkRuns(s, []string{"{1 2 3 }"}, moveWithNote{4, 5, 6, "for lunch"}, groups.WithCodec(codec.Must(codec.CBOR[moveWithNote]())))
		checkRejected[move](s, []string{"the log has cbor/1,", "postcard/1 {"})
	})
}

// Leave deletes the log, so the node can then join with any command type.
func TestLeftGroupMayChange(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		s := newSchemaNode(t)
		g, err := joinRecorder[move](s)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := g.Execute(s.context(), move{1, 2, 3}); err != nil {
			t.Fatal(err)
		}
		if err := g.Leave(s.context()); err != nil {
			t.Fatal(err)
		}
		checkRuns(s, nil, "a line")
	})
}

// schemalessStore simulates a release that did not store the schema of commands.
type schemalessStore struct{ logstore.Store }

func (s schemalessStore) Open(group id.ID, notify func(uint64, error)) (logstore.Log, error) {
	l, err := s.Store.Open(group, notify)
	return schemalessLog{l}, err
}

type schemalessLog struct{ logstore.Log }

func (l schemalessLog) Schema() []byte { return nil }

func (l schemalessLog) Submit(b logstore.Batch) (uint64, bool, error) {
	b.Schema = nil
	return l.Log.Submit(b)
}

// A log without a schema gets the schema of the first program that opens it.
func TestLogsWithoutSchemaGetOne(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		s := newSchemaNode(t)
		checkRuns(s, nil, move{1, 2, 3}, groups.WithStorage(schemalessStore{s.store}))
		if got := inspectOnlyGroup(t, s.store).Schema; got != "" {
			t.Errorf("the stored schema is %q", got)
		}
		checkRuns(s, []string{"{1 2 3}"}, move{4, 5, 6})
		checkRejected[string](s, nil)
	})
}
