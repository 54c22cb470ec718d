package recovery

import (
	"fmt"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/mosaik-go/mosaik/id"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// parse parses a list of members. Each member is a letter, in upper case for a voter, followed by flags:
//
//	?  unreachable   !  dead   ~  connected, but has not sent a hello
func parse(t *testing.T, text string) (v View) {
	for f := range strings.FieldsSeq(text) {
		m := Member{ID: uint64(f[0] | 0x20), Peer: id.PeerID{f[0] | 0x20}, Voter: f[0] < 'a', Reachable: true, Confirmed: true}
		for _, c := range f[1:] {
			switch c {
			case '?':
				m.Reachable, m.Confirmed = false, false
			case '!':
				m.Reachable, m.Confirmed, m.Dead = false, false, "restarted without its log"
			case '~':
				m.Confirmed = false
			default:
				t.Fatalf("unknown flag %q in %q", c, text)
			}
		}
		v = append(v, m)
	}
	return v
}

func TestView(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		members        string
		quorum         bool
		missing        string
		lost, complete bool
	}{
		{"A", true, "", false, true},
		{"A B", true, "", false, true},
		{"A B?", false, "b", false, false},
		{"A B!", false, "b!", true, true},
		{"A B C", true, "", false, true},
		{"A B~ C", true, "", false, false},
		{"A B? C", true, "b", false, false},
		{"A B! C", true, "b!", false, true},
		{"A B! C?", false, "b! c", false, false},
		{"A B! C!", false, "b! c!", true, true},
		{"A B! C! d?", false, "b! c!", true, false},
		{"A B! C! d!", false, "b! c!", true, true},
		{"a B!", false, "b!", true, true},
		{"A B C! D!", false, "c! d!", true, true},
		{"A B C? D! E!", false, "c d! e!", false, false},
	} {
		v := parse(t, x.members)
		ok, missing := v.HasQuorum()
		var names []string
		for _, m := range missing {
			name := string(m.Peer[:1])
			if m.Dead {
				name += "!"
			}
			if (m.Reason == NotReachable) == m.Dead {
				t.Errorf("%s: %s is missing for the wrong reason: %s", x.members, name, m.Reason)
			}
			names = append(names, name)
		}
		if got := strings.Join(names, " "); ok != x.quorum || got != x.missing || v.QuorumLost() != x.lost || v.Complete() != x.complete {
			t.Errorf("%s: quorum %v, missing %q, lost %v, complete %v; want %v, %q, %v, %v",
				x.members, ok, got, v.QuorumLost(), v.Complete(), x.quorum, x.missing, x.lost, x.complete)
		}
	}
}

// reports parses log reports. Each report is a letter, followed by the term and index of the last entry, as in a2.17.
func reports(t *testing.T, text string) (out []Survivor) {
	for f := range strings.FieldsSeq(text) {
		s := Survivor{Peer: id.PeerID{f[0]}, Member: uint64(f[0])}
		if _, err := fmt.Sscanf(f[1:], "%d.%d", &s.Term, &s.Last); err != nil {
			t.Fatalf("%q in %q: %v", f, text, err)
		}
		out = append(out, s)
	}
	return out
}

func TestDecide(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		members, pending, reports string
		forker                    string
		lossless                  bool
	}{
		// The most up-to-date log wins: the highest term of the last entry, and then the highest index.
		{"A B! C!", "", "a1.5", "a", false},
		{"A B C! D!", "", "a1.9 b2.3", "b", true},
		{"A B C! D!", "", "a2.9 b2.3", "a", true},
		{"A B C! D!", "", "b2.3 a2.3", "a", true},
		// Either of two voters holds every acknowledged command, because a commit required both.
		{"A B?", "", "a1.5", "a", true},
		{"A B!", "", "a1.5", "a", true},
		{"A B C? D?", "", "a1.5 b1.5", "a", true},
		{"A B C? D? E?", "", "a1.5 b1.5", "a", false},
		// A learner may lack commands that the voters acknowledged.
		{"a B!", "", "a1.5", "a", false},
		// Any prefix of the pending changes may be committed.
		{"A B?", "-b", "a1.5", "a", true},
		{"A B? c?", "+c", "a1.5", "a", false},
		{"A B c?", "+c", "a1.5 b1.5", "a", true},
		{"A B? C D?", "-a", "a1.5 c1.5", "a", false},
	} {
		var pending []Change
		for f := range strings.FieldsSeq(x.pending) {
			pending = append(pending, Change{Member: uint64(f[1]), Votes: f[0] == '+'})
		}
		v, from := parse(t, x.members), reports(t, x.reports)
		p := Decide(v, pending, from, true)
		if p.Forker != (id.PeerID{x.forker[0]}) || p.Lossless != x.lossless {
			t.Errorf("%s, pending %q, reports %q: %s forks, lossless %v; want %s, %v",
				x.members, x.pending, x.reports, p.Forker[:1], p.Lossless, x.forker, x.lossless)
		}
		if Decide(v, pending, from, false).Lossless {
			t.Errorf("%s, reports %q: lossless although a member has not reported", x.members, x.reports)
		}
		if ok, _ := v.HasQuorum(); p.Needed == ok || len(p.Survivors) != len(from) {
			t.Errorf("%s: needed %v with quorum %v, %d survivors", x.members, p.Needed, ok, len(p.Survivors))
		}
		for _, s := range p.Survivors {
			if want := strings.ContainsRune(x.members, rune(s.Member&^0x20)); s.Voter != want {
				t.Errorf("%s: survivor %c has Voter = %v", x.members, rune(s.Member), s.Voter)
			}
		}
	}
}
