package tier

import (
	"runtime"
	"testing"
)

// recorder is a fake test that records whether it was skipped or failed.
type recorder struct {
	testing.TB
	outcome string
}

func (r *recorder) Skipf(string, ...any)  { r.end("skipped") }
func (r *recorder) Fatalf(string, ...any) { r.end("failed") }

func (r *recorder) end(outcome string) {
	r.outcome = outcome
	runtime.Goexit()
}

func outcome(t *testing.T, test func(testing.TB)) string {
	r := &recorder{TB: t, outcome: "ran"}
	done := make(chan struct{})
	go func() {
		defer close(done)
		test(r)
	}()
	<-done
	return r.outcome
}

func TestTiers(t *testing.T) {
	for _, c := range []struct {
		env                           string
		picked                        int
		needCI, needLong, missingTool string
	}{
		{"", 1, "skipped", "skipped", "skipped"},
		{"default", 1, "skipped", "skipped", "skipped"},
		{"ci", 2, "ran", "skipped", "failed"},
		{"long", 3, "ran", "ran", "failed"},
	} {
		t.Setenv(Env, c.env)
		if got := Pick(1, 2, 3); got != c.picked {
			t.Errorf("%q: Pick returned %d, want %d", c.env, got, c.picked)
		}
		if got := outcome(t, func(t testing.TB) { Need(t, CI, "slow") }); got != c.needCI {
			t.Errorf("%q: a test of the CI tier %s, want %s", c.env, got, c.needCI)
		}
		if got := outcome(t, func(t testing.TB) { Need(t, Long, "slow") }); got != c.needLong {
			t.Errorf("%q: a test of the long tier %s, want %s", c.env, got, c.needLong)
		}
		if got := outcome(t, func(t testing.TB) { Tool(t, "mosaik-no-such-program") }); got != c.missingTool {
			t.Errorf("%q: a test without its tool %s, want %s", c.env, got, c.missingTool)
		}
	}
}

func TestUnknownTierPanics(t *testing.T) {
	t.Setenv(Env, "lnog")
	defer func() {
		if recover() == nil {
			t.Error("Current accepted an unknown tier")
		}
	}()
	Current()
}
