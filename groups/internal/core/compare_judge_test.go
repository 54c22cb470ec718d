package core

import (
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

func TestJudge(t *testing.T) {
	symbols := map[wire.Finding]string{
		wire.Equal: "=", wire.Differs: "x", wire.Disputed: "?", wire.Unstable: "u", wire.Late: "l", wire.Incomparable: "-",
	}
	// Each member is a hash and an encoding, or the symbol of its finding. An exclamation mark means a suspect.
	for input, want := range map[string]string{
		"a1":             "=",
		"l l":            "ll",
		"a1 a1 a1":       "===",
		"b1 a1 a1":       "x==",
		"a1 b1":          "??",
		"a1 b1 c1":       "???",
		"a1 a1 b1 c1":    "????",
		"a1 b1 a1 c1 a1": "=x=x=",
		"a1 b1 l":        "??l",
		"a1 b1! l":       "=xl",
		"a1 b1! b1! l l": "=xxll",
		"a1! a1 b1":      "==x",
		"a1! l l":        "=ll",
		"a1 a2 a3":       "===",
		"b2 a1 a1":       "-==",
		"a1 b1 a2":       "=x=",
		"a1 a1 a1 b2 c2": "---??",
		"a1 a1 u":        "==u",
		"a1 b1 u":        "--u",
	} {
		var members []memberHash
		for i, text := range strings.Fields(input) {
			m := memberHash{peer: id.PeerID{byte(i)}, finding: map[string]wire.Finding{"l": wire.Late, "u": wire.Unstable}[text]}
			if m.finding == wire.Equal {
				m.hash, m.encoding = id.ID{text[0]}, id.ID{text[1]}
			}
			m.suspect = strings.HasSuffix(text, "!")
			members = append(members, m)
		}
		result, got := wire.Comparison{Exceptions: judge(members)}, ""
		for _, m := range members {
			got += symbols[result.FindingOf(m.peer)]
		}
		if got != want {
			t.Errorf("%s: got %s, want %s", input, got, want)
		}
	}
}
