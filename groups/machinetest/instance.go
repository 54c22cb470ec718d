package machinetest

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"reflect"
	"strings"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/internal/optional"
	"github.com/mosaik-go/mosaik/groups/internal/parts"
	"github.com/mosaik-go/mosaik/internal/base/panics"
	"github.com/mosaik-go/mosaik/internal/base/stateform"
)

// instance calls one state machine and compares its outputs. Its methods panic if they fail, which try recovers
// together with the panics of the state machine.
type instance struct {
	*checker
	plan

	machine  any
	parts    *groups.Parts // nil unless the state machine is a PartKeeper
	closer   func() error  // CloseState; nil if the state machine has none or is closed
	index    int           // index of the latest command
	views    []groups.View // not released yet
	retained []retained

	call string // the latest method that was called
	note string // the latest restore, batch or run, for the report
}

// retained is an output that can be read again.
type retained struct {
	output
	read func() string
}

type snapshot struct {
	data  string
	parts map[uint64][]byte
}

// try calls do, and converts a panic to a failure.
func (in *instance) try(do func()) (f *failure) {
	p := panics.Catch(do)
	if p == nil {
		return nil
	}
	switch r := p.Value.(type) {
	case *failure:
		f = r
	case callError:
		f = &failure{index: in.index, err: fmt.Errorf("%s failed: %w", in.call, r.error)}
	default:
		f = &failure{index: in.index, err: fmt.Errorf("%s panicked: %v%s", in.call, r, panicStack(p))}
	}
	f.instance = in
	return f
}

// callError carries an error from must to try.
type callError struct{ error }

func must(err error) {
	if err != nil {
		panic(callError{err})
	}
}

// create replaces the state machine with a new one, which it prepares as a group does. from may be nil.
func (in *instance) create(from *snapshot) {
	in.close()
	in.call = "newMachine"
	in.machine = in.newMachine()
	if v := reflect.ValueOf(in.machine); !v.IsValid() || (v.Kind() == reflect.Pointer && v.IsNil()) {
		must(errors.New("the state machine is nil"))
	}
	if closer := optional.Close(in.machine); closer != nil {
		in.closer, in.open[in] = closer, true
	}
	must(checkSnapshotMethods(in.machine))
	must(optional.Check(in.machine))
	if keeper, ok := in.machine.(groups.PartKeeper); ok {
		if _, ok := keeper.(groups.Snapshotter); !ok {
			must(fmt.Errorf("PartKeeper: %w", groups.ErrNotSnapshotter))
		}
		in.call, in.parts = "UseParts", groups.NewParts()
		if from != nil {
			for key, data := range from.parts {
				in.parts.Put(key, data)
			}
		}
		keeper.UseParts(in.parts)
	}
	if from != nil {
		in.call = "Restore"
		must(in.machine.(groups.Snapshotter).Restore(struct{ io.Reader }{strings.NewReader(from.data)}))
	}
	if historian, ok := in.machine.(groups.Historian); ok {
		in.call = "Continue"
		historian.Continue("0a1b2c3d4e", nil)
	}
}

// checkSnapshotMethods returns an error if a state machine has the methods of a Snapshotter with other signatures or
// receivers. A group would not call them.
func checkSnapshotMethods(machine any) error {
	if _, ok := machine.(groups.Snapshotter); ok {
		return nil
	}
	t := reflect.TypeOf(machine)
	if t.Kind() != reflect.Pointer {
		t = reflect.PointerTo(t)
	}
	_, hasSnapshot := t.MethodByName("Snapshot")
	_, hasRestore := t.MethodByName("Restore")
	if hasSnapshot && hasRestore {
		return fmt.Errorf("%w: %T needs Snapshot() (groups.View, error) and Restore(io.Reader) error", groups.ErrNotSnapshotter, machine)
	}
	return nil
}

// compare compares an output with the expected value, or records it if there is none.
func (in *instance) compare(kind outputKind, query int, read func() string) {
	o, got := output{in.index, kind, query}, read()
	if want, ok := in.want[o]; !ok {
		in.want[o] = got
	} else if got != want {
		panic(&failure{output: o, problem: "differs between two instances", want: want, got: got})
	}
	if in.retain {
		in.retained = append(in.retained, retained{o, read})
	}
}

func (in *instance) compareResult(kind outputKind, query int, result any) {
	in.compare(kind, query, func() string { return format(result) })
}

// observe compares the results of the queries, the snapshot and the parts.
func (in *instance) observe() {
	if in.index >= in.queriesFrom {
		for range 1 + in.extraQueries {
			for i, q := range in.queries {
				in.call = queryName(q)
				in.compareResult(queryOutput, i, in.query(in.machine, i))
			}
		}
	}
	if in.snapshots && in.index >= in.snapshotsFrom {
		view := in.view()
		in.compare(snapshotOutput, 0, func() string { return in.comparable(view) })
	}
	if contents := in.partContents(); contents != nil {
		in.compare(partsOutput, 0, func() string {
			sums := make(map[uint64]string)
			for key, data := range contents {
				sums[key] = fmt.Sprintf("%d bytes with CRC %08x", len(data), crc32.ChecksumIEEE(data))
			}
			return format(&sums)
		})
	}
	if !in.retain {
		in.release()
	}
}

// state records the current outputs as the expected ones, and returns them.
func (in *instance) state() trace {
	in.want = trace{}
	in.observe()
	return in.want
}

// stable reports whether the outputs stay the same while no command is applied.
func (in *instance) stable() bool {
	f := in.try(func() {
		in.state()
		for range repeats {
			in.observe()
		}
	})
	return in.try(in.release) == nil && f == nil
}

func (in *instance) view() groups.View {
	in.call = "Snapshot"
	view, err := in.machine.(groups.Snapshotter).Snapshot()
	must(err)
	if view == nil {
		must(errors.New("the view is nil"))
	}
	in.views = append(in.views, view)
	return view
}

// comparable returns what the members compare of a view. For groups.SnapshotsOf, that omits time zones and the sharing of pointers,
// in which correct instances can differ. A report can quote the portable form, but not all states have it.
func (in *instance) comparable(view groups.View) string {
	in.call = "View.WriteTo"
	var data strings.Builder
	request := &stateform.Writer{Writer: &data, Form: stateform.Portable}
	_, err := view.WriteTo(request)
	if errors.Is(err, codec.ErrValue) {
		data.Reset()
		request.Form = stateform.Digest
		_, err = view.WriteTo(request)
	}
	must(err)
	return data.String()
}

func (in *instance) write(view groups.View) string {
	in.call = "View.WriteTo"
	var data strings.Builder
	_, err := view.WriteTo(&data)
	must(err)
	return data.String()
}

func (in *instance) release() {
	in.call = "View.Release"
	for len(in.views) > 0 {
		view := in.views[0]
		in.views = in.views[1:]
		view.Release()
	}
}

// close releases the views of an open state machine with CloseState, and closes it. If a Release panics, the next call continues.
func (in *instance) close() {
	closer := in.closer
	if closer == nil {
		return
	}
	in.release()
	delete(in.open, in)
	in.call, in.closer = "CloseState", nil
	must(closer())
}

func (in *instance) partContents() map[uint64][]byte {
	if in.parts == nil {
		return nil
	}
	return parts.SetOf(in.parts).Contents()
}
