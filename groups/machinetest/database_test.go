package machinetest_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/machinetest"
	"github.com/mosaik-go/mosaik/id"
)

// databases creates state machines that flush and close, and checks the calls that they receive.
type databases struct {
	t       *testing.T
	batches bool
	wrap    func(*database) machine          // may be nil
	hook    func(d *database, method string) // called at the start of each method; may be nil

	open, maxOpen int
	runs          map[[2]int]bool // first and last command of each flushed run
	mixedTimes    bool            // whether a run had commands with different times
}

// database keeps a list of commands.
type database struct {
	*databases
	rows, pending []int
	results       []*int // FlushState completes them
	time          time.Time
	views         int
	closed        bool
}

func (ds *databases) check(count int) error {
	commands := make([]int, count)
	for i := range commands {
		commands[i] = i + 1
	}
	ds.runs = map[[2]int]bool{}
	defer func() {
		if ds.open != 0 || ds.maxOpen > 3 {
			ds.t.Errorf("%d instances are still open, and %d were open at a time", ds.open, ds.maxOpen)
		}
	}()
	return machinetest.Check(func() machine {
		d := &database{databases: ds}
		d.enter("newMachine")
		ds.open++
		ds.maxOpen = max(ds.maxOpen, ds.open)
		if ds.wrap != nil {
			return ds.wrap(d)
		}
		if ds.batches {
			return batchDatabase{d}
		}
		return d
	}, commands, []string{"q"})
}

func (d *database) enter(method string) {
	switch {
	case d.closed:
		d.t.Errorf("%s after CloseState", method)
	case len(d.pending) > 0 && (method == "Query" || method == "Snapshot"):
		d.t.Errorf("%s before FlushState", method)
	case len(d.pending) == 0 && method == "FlushState":
		d.t.Error("FlushState without commands")
	case d.views > 0 && method == "CloseState":
		d.t.Error("CloseState with an open view")
	}
	switch method { // the call counts even if the hook panics
	case "Release":
		d.views--
	case "CloseState":
		d.closed = true
		d.open--
	}
	if d.hook != nil {
		d.hook(d, method)
	}
}

func (*database) Signature() id.ID { return id.Of("database") }
func (d *database) CloseState()    { d.enter("CloseState") }

func (d *database) Apply(ctx groups.ApplyContext, n int) any {
	d.enter("Apply")
	d.mixedTimes = d.mixedTimes || len(d.pending) > 0 && !ctx.Time.Equal(d.time)
	// The result differs between runs until FlushState has completed it.
	result := new(len(d.pending))
	d.pending, d.results, d.time = append(d.pending, n), append(d.results, result), ctx.Time
	return result
}

func (d *database) FlushState() {
	d.enter("FlushState")
	d.runs[[2]int{d.pending[0], d.pending[len(d.pending)-1]}] = true
	for _, result := range d.results {
		*result = 0
	}
	d.rows, d.pending, d.results = append(d.rows, d.pending...), nil, nil
}

func (d *database) Query(string) any {
	d.enter("Query")
	return slices.Clone(d.rows)
}

func (d *database) Snapshot() (groups.View, error) {
	d.enter("Snapshot")
	d.views++
	return lazyView{slices.Clone(d.rows), func() { d.enter("Release") }}, nil
}

func (d *database) Restore(r io.Reader) error {
	d.enter("Restore")
	return json.NewDecoder(r).Decode(&d.rows)
}

type batchDatabase struct{ *database }

func (d batchDatabase) ApplyBatch(ctx groups.ApplyContext, cmds []int, results []any) {
	d.enter("ApplyBatch")
	for i, n := range cmds {
		results[i] = d.Apply(ctx, n)
	}
}

func TestRunsVary(t *testing.T) {
	for _, batches := range []bool{false, true} {
		ds := &databases{t: t, batches: batches}
		if err := ds.check(5); err != nil || !ds.mixedTimes {
			t.Errorf("batches %v: error %v, runs with different times: %v", batches, err, ds.mixedTimes)
		}
		for _, run := range [][2]int{{1, 1}, {1, 2}, {2, 3}, {3, 5}, {2, 5}, {1, 5}} {
			if !ds.runs[run] {
				t.Errorf("batches %v: no run had the commands %d to %d", batches, run[0], run[1])
			}
		}
	}
}

// errorDatabase has the methods with an error result.
type errorDatabase struct {
	*database
	flushErr, closeErr error
}

func (d errorDatabase) FlushState() error { d.database.FlushState(); return d.flushErr }
func (d errorDatabase) CloseState() error { d.database.CloseState(); return d.closeErr }

func TestErrorResults(t *testing.T) {
	check := func(flushErr, closeErr error) error {
		ds := &databases{t: t, wrap: func(d *database) machine { return errorDatabase{d, flushErr, closeErr} }}
		err := ds.check(3)
		if err == nil && !ds.runs[[2]int{1, 3}] {
			t.Error("no run had all commands")
		}
		return err
	}
	if err := check(nil, nil); err != nil {
		t.Error(err)
	}
	full := errors.New("disk full")
	wantError(t, check(full, nil), "command 1", "FlushState failed: disk full")
	wantError(t, check(nil, full), "CloseState failed: disk full")
}

// stateless has no optional methods.
type stateless struct{}

func (stateless) Signature() id.ID                   { return id.Of("stateless") }
func (stateless) Apply(groups.ApplyContext, int) any { return nil }
func (stateless) Query(string) any                   { return nil }

type (
	flushWithArgument struct{ stateless }
	closeWithBool     struct{ stateless }
	pointerMethods    struct{ stateless }
	otherFlusher      struct{}
	embedsValue       struct{ pointerMethods }
	embedsPointer     struct{ *pointerMethods }
	embedsTwo         struct {
		pointerMethods
		otherFlusher
	}
	embedsAmbiguous struct{ *embedsTwo }
	embedsItself    struct {
		stateless
		*embedsItself
	}
)

func (flushWithArgument) FlushState(bool) error { return nil }
func (closeWithBool) CloseState() bool          { return true }
func (*pointerMethods) FlushState() error       { return nil }
func (*pointerMethods) CloseState()             {}
func (otherFlusher) FlushState()                {}

func TestMethodsThatAreNeverCalled(t *testing.T) {
	const validFlush, validClose = "needs FlushState() error or FlushState()", "needs CloseState() error or CloseState()"
	for _, tc := range []struct {
		machine machine
		want    []string // nil if the state machine is correct
	}{
		{flushWithArgument{}, []string{"another signature", validFlush}},
		{&closeWithBool{}, []string{"another signature", validClose}},
		{pointerMethods{}, []string{"pointer receiver", validFlush, validClose}},
		{embedsValue{}, []string{"pointer receiver", validFlush, validClose}},
		{&embedsTwo{otherFlusher: otherFlusher{}}, []string{"embedded machinetest_test.pointerMethods", validFlush}},
		{embedsAmbiguous{&embedsTwo{}}, []string{"embedded machinetest_test.pointerMethods", validFlush}},
		{&pointerMethods{}, nil},
		{&embedsValue{}, nil},
		{embedsPointer{&pointerMethods{}}, nil},
		{embedsItself{embedsItself: &embedsItself{}}, nil},
	} {
		t.Run(fmt.Sprintf("%T", tc.machine), func(t *testing.T) {
			err := machinetest.Check(func() machine { return tc.machine }, []int{1}, nil)
			if tc.want != nil {
				wantError(t, err, tc.want...)
			} else if err != nil {
				t.Error(err)
			}
		})
	}
}

func TestDependenceOnRuns(t *testing.T) {
	for name, tc := range map[string]struct {
		method string
		do     func(*database)
	}{
		"a row for each commit": {"FlushState", func(d *database) { d.rows = append(d.rows, 0) }},
		"map order in a commit": {"FlushState", func(d *database) {
			if firstKey() == 2 {
				slices.Reverse(d.pending)
			}
		}},
		"Apply drops unflushed rows":      {"Apply", func(d *database) { d.pending = nil }},
		"ApplyBatch drops unflushed rows": {"ApplyBatch", func(d *database) { d.pending = nil }},
	} {
		for _, count := range []int{5, 40} {
			t.Run(fmt.Sprint(name, "/", count), func(t *testing.T) {
				ds := &databases{t: t, batches: tc.method == "ApplyBatch", hook: func(d *database, method string) {
					if method == tc.method {
						tc.do(d)
					}
				}}
				wantError(t, ds.check(count), "depends on when FlushState is called", "had no call of FlushState between commands")
			})
		}
	}
}

func TestInstancesAreClosedAfterPanic(t *testing.T) {
	for _, failing := range []string{"newMachine", "Apply", "ApplyBatch", "FlushState", "Snapshot", "Release", "Restore", "CloseState"} {
		t.Run(failing, func(t *testing.T) {
			ds := &databases{t: t, batches: true, hook: func(_ *database, method string) {
				if method == failing {
					panic("boom")
				}
			}}
			wantError(t, ds.check(3), failing+" panicked: boom")
		})
	}
}

// Check takes further snapshots of a failed instance to find the cause, so that instance must stay open.
func TestInstancesAreClosedAfterDifference(t *testing.T) {
	ds := &databases{t: t, hook: func(d *database, method string) {
		switch {
		case method == "Query":
			slices.Sort(d.rows)
		case method == "Snapshot" && firstKey() == 2:
			slices.Reverse(d.rows)
		case method == "Release":
			slices.Sort(d.rows)
		}
	}}
	wantError(t, ds.check(3), "not canonical")
}

// A state machine may call t.Fatal.
func TestInstancesAreClosedAfterGoexit(t *testing.T) {
	ds := &databases{t: t, hook: func(d *database, method string) {
		if method == "FlushState" {
			runtime.Goexit()
		}
	}}
	done := make(chan struct{})
	go func() {
		defer close(done)
		t.Errorf("Check returned %v", ds.check(3))
	}()
	<-done
}
