package demo

import (
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestCheckSum(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name    string
		acked   int64
		unknown int64
		killed  bool
		held    int64
		want    string // substring of the error; empty for no error
	}{
		{"equal", 10, 0, false, 10, ""},
		{"an unknown outcome was applied", 10, 3, false, 13, ""},
		{"an unknown outcome was not applied", 10, 3, false, 10, ""},
		{"lost", 10, 0, false, 9, "lost"},
		{"lost despite unknown outcomes", 10, 5, false, 9, "lost"},
		{"applied twice", 10, 0, false, 11, "twice"},
		{"more than unknown outcomes explain", 10, 3, false, 14, "twice"},
		{"killed after its last report", 10, 0, true, 25, ""},
		{"killed and lost", 10, 0, true, 9, "lost"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			p := state{name: "ada", killed: c.killed, last: report{Acked: c.acked, Unknown: c.unknown}}
			err := checkSum(p, c.held)
			if c.want == "" && err != nil {
				t.Fatalf("checkSum() = %v, want nil", err)
			}
			if c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
				t.Fatalf("checkSum() = %v, want an error that contains %q", err, c.want)
			}
		})
	}
}

func TestVerifyChecksEverySurvivor(t *testing.T) {
	t.Parallel()
	alive := func(name string, acked int64, tallies map[string]int64) state {
		return state{name: name, last: report{Acked: acked}, audited: &report{Tallies: tallies}}
	}
	s := summary{states: []state{
		alive("ada", 5, map[string]int64{"ada": 5, "bob": 7}),
		alive("bob", 7, map[string]int64{"ada": 5, "bob": 6}),
	}}
	if err := s.verify(); err == nil || !strings.Contains(err.Error(), "according to bob, bob had 7 acknowledged and the group holds 6") {
		t.Fatalf("verify() = %v, want an error about bob's lost command", err)
	}
	s.states[1].audited.Tallies["bob"] = 7
	if err := s.verify(); err != nil {
		t.Fatalf("verify() = %v, want nil", err)
	}
}

func TestLeaderOf(t *testing.T) {
	t.Parallel()
	lead := func(name string, leads, killed bool) state {
		return state{name: name, killed: killed, last: report{Leading: leads}}
	}
	if l := leaderOf([]state{lead("ada", true, true), lead("bob", true, false)}); l == nil || l.name != "bob" {
		t.Fatalf("leaderOf() = %v, want bob, because ada was killed", l)
	}
	if l := leaderOf([]state{lead("ada", true, false), lead("bob", true, false)}); l != nil {
		t.Fatalf("leaderOf() = %v, want nil while two processes claim leadership", l)
	}
	if l := leaderOf([]state{lead("ada", false, false)}); l != nil {
		t.Fatalf("leaderOf() = %v, want nil", l)
	}
}

// The summary shows the amounts that a killed process added after its last report as unconfirmed.
func TestSummary(t *testing.T) {
	t.Parallel()
	tallies := map[string]int64{"ada": 1052, "bob": 41}
	s := summary{failover: 168 * time.Millisecond, states: []state{
		{name: "ada", killed: true, last: report{Acked: 1000, Calls: 1200}},
		{name: "bob", last: report{Acked: 41, Calls: 9, P50: 1433, P99: 8911, Gap: 73}, audited: &report{Tallies: tallies}},
	}}
	var out strings.Builder
	s.print(&out)
	const want = `
process            sum acknowledged  sum in the group  unconfirmed
ada      killed               1,000             1,052           52
bob      alive                   41                41            0
all                           1,041             1,093           52

commands acknowledged  1,209, each of which adds 1 to 9 to the sum
latency p50 / p99      1.4ms / 8.9ms, at the slowest process
kill to new leader     168ms, until the last survivor reported it; calls resume earlier
longest stall          73ms without an acknowledgment at a survivor

Every acknowledged command is in the group, once. Unconfirmed amounts come from
commands with an unknown outcome, or from the last 0.1s of a killed process.
`
	if out.String() != want {
		t.Errorf("got\n%s\nwant\n%s", out.String(), want)
	}
}
