package panics_test

import (
	"log/slog"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/panics"
)

func fail() { panic("boom") }

func TestPanic(t *testing.T) {
	for _, guard := range []func(func()) *panics.Panic{panics.Catch, panics.Isolate} {
		if p := guard(func() {}); p != nil {
			t.Errorf("a call that returned: %v", p)
		}
		p := guard(fail)
		if p == nil || p.Value != "boom" || p.Exited() || !strings.Contains(string(p.Stack), "panics_test.fail") {
			t.Fatalf("got %#v", p)
		}
		if f := p.Frames(); len(f) != 1 || !strings.HasSuffix(f[0].Function, ".fail") {
			t.Errorf("the frames are %v", f)
		}
	}
}

func TestGoexit(t *testing.T) {
	var inner *panics.Panic
	outer := panics.Isolate(func() { panics.Handle(runtime.Goexit, func(p *panics.Panic) { inner = p }) })
	if inner == nil || outer == nil || !inner.Exited() || !outer.Exited() {
		t.Errorf("Handle reported %v, and Isolate %v", inner, outer)
	}
}

func TestInlineGuardsDoNotAllocate(t *testing.T) {
	allocs := testing.AllocsPerRun(100, func() {
		calls := 0
		panics.Handle(func() { calls++ }, func(*panics.Panic) { calls-- })
		if p := panics.Catch(func() { calls++ }); p != nil || calls != 2 {
			t.Fail()
		}
	})
	if allocs != 0 {
		t.Errorf("%v allocations", allocs)
	}
}

func TestReporterCountsRepeatedPanics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		var r panics.Reporter
		for range 4 {
			r.Report(slog.New(slog.NewTextHandler(&out, nil)), "failed", panics.Catch(fail))
			time.Sleep(20 * time.Second)
		}
		if log := out.String(); strings.Count(log, "\n") != 2 || !strings.Contains(log, "count=3 panic=boom stack=") {
			t.Errorf("the log is %s", log)
		}
	})
}
