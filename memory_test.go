package mosaik_test

import (
	"runtime/debug"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik"
)

func TestMemoryLimitSources(t *testing.T) {
	soft := debug.SetMemoryLimit(-1)
	for _, c := range []struct {
		env     string
		opts    []mosaik.Option
		want    int64
		problem string
	}{
		{},
		{env: "8GiB", want: 8 << 30},
		{env: "8GiB", opts: []mosaik.Option{mosaik.WithMemoryLimit(0)}},
		{env: "much", opts: []mosaik.Option{mosaik.WithMemoryLimit(9 << 30)}, want: 9 << 30},
		{env: "much", problem: "MOSAIK_MEMORY_LIMIT"},
		{opts: []mosaik.Option{mosaik.WithMemoryLimit(512)}, problem: "32MiB"},
	} {
		t.Setenv(mosaik.MemoryLimitEnv, c.env)
		net, err := mosaik.New(t.Context(), t.Name(), c.opts...)
		if err != nil {
			if c.problem == "" || !strings.Contains(err.Error(), c.problem) {
				t.Errorf("%+v: %v", c, err)
			}
			continue
		}
		if m := net.Status().Memory; c.problem != "" || (m == nil) != (c.want == 0) || m != nil && m.LimitBytes != c.want {
			t.Errorf("%+v: the memory is %+v", c, m)
		}
		net.Close()
	}
	if debug.SetMemoryLimit(-1) != soft {
		t.Error("the library has changed the soft limit")
	}
}
