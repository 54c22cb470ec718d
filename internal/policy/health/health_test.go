package health

import (
	"strings"
	"testing"
)

// replay records the results of a handler: success (s), rejection (r), failure (f) or fault (x). Uppercase letters are the
// results of its peer.
func replay(script string) (h *Record, marks int) {
	all := []*Record{{}, {}}
	inspect := func(r *Record) (*Record, bool) { return r, true }
	for _, letter := range script {
		i := strings.IndexRune("srfxSRFX", letter)
		r, result := all[i/4], Result(i%4)
		r.AddOutcome(result > Failure)
		if result <= Failure {
			Compare(r, result, all, inspect)
		}
		marks += Judge(all, inspect)
	}
	return all[0], marks
}

func TestJudge(t *testing.T) {
	type view struct {
		failing, faulty, recovering bool
		marks, diverted             int // diverted is out of 100 calls
	}
	repeat := strings.Repeat
	for _, tt := range []struct {
		name, script string
		want         view
	}{
		{"two faults", "Sxx", view{}},
		{"three faults", "Sxxx", view{failing: true, faulty: true, marks: 1}},
		{"intermittent faults", repeat("Ssx", 8), view{failing: true, faulty: true, marks: 1}},
		{"peer has faults too", "SxxxXXX", view{marks: 1}},
		{"successful probes", "Sxxxxxxss", view{failing: true, faulty: true, recovering: true, marks: 1}},
		{"recovery from faults", "Sxxxxxxsss", view{marks: 1}},
		{"too few pairs", repeat("Sf", 11), view{diverted: 1}},
		{"old successes of the peer", repeat("S", 20) + repeat("f", 20), view{diverted: 1}},
		{"both reject", repeat("Rr", 20), view{}},
		{"rejections", repeat("Sr", 12), view{diverted: 100}},
		{"failures", repeat("Sf", 12), view{failing: true, marks: 1, diverted: 100}},
		{"rejection after failures", repeat("Sf", 12) + "r", view{marks: 1, diverted: 100}},
		{"faults after failures", repeat("Sf", 12) + "xxx", view{failing: true, faulty: true, marks: 1, diverted: 100}},
		{"recovery from failures", repeat("Sf", 12) + "sss", view{marks: 1}},
	} {
		h, marks := replay(tt.script)
		got := view{h.Failing(), h.Faulty(), h.Recovering(), marks, 0}
		for range 100 {
			if h.Divert(0, 2) {
				got.diverted++
			}
		}
		if got != tt.want {
			t.Errorf("%s: got %+v, want %+v", tt.name, got, tt.want)
		}
	}
}
