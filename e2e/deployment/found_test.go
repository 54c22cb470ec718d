//go:build linux

package deployment

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"
)

// bootstrapDelay is how long a member looks for a group before it founds one.
const bootstrapDelay = 3 * time.Second

// staysOffline waits until a service gives a reason for being offline that has all these parts, and watches that it
// founds nothing, for longer than it would take.
func (s *service) staysOffline(parts ...string) {
	s.d.t.Helper()
	s.await("offline because of "+strings.Join(parts, ", "), func(v view) bool {
		if v.Online {
			s.d.t.Fatalf("host %d is online: %s", s.host, v.node)
		}
		for _, p := range parts {
			if !strings.Contains(v.Reason, p) {
				return false
			}
		}
		return true
	})
	for until := time.Now().Add(bootstrapDelay + time.Second); time.Now().Before(until); time.Sleep(100 * time.Millisecond) {
		if v := s.now(); v.Online || v.History != "" {
			s.d.t.Fatalf("host %d has founded a group: %s", s.host, v.node)
		}
	}
	ctx, cancel := context.WithTimeout(s.d.t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := s.quote(ctx, 999); err == nil {
		s.d.t.Errorf("host %d took a quote", s.host)
	}
	s.d.say("host %d: %s", s.host, s.now().Reason)
}

// A lone first host founds the group after the delay, whether its own address is among its peers or not.
func TestFirstHost(t *testing.T) {
	d := deploy(t, 2)
	for host, peers := range [][]string{nil, {d.addr(1)}} {
		began := time.Now()
		s := d.start(host, peers)
		s.awaitVoters(1)
		if took := time.Since(began); took < bootstrapDelay {
			t.Errorf("host %d founded the group after %v", host, took)
		}
		s.mustQuote(1)
	}
}

// Two of three hosts found the group although the third has never answered: more than half are there. The third joins
// later.
func TestLateHost(t *testing.T) {
	d := deploy(t, 3)
	everywhere := []string{d.addr(0), d.addr(1), d.addr(2)}
	first, second := d.start(0, everywhere, "-expect=3"), d.start(1, everywhere, "-expect=3")
	first.awaitVoters(2)
	second.mustQuote(1)
	third := d.start(2, everywhere, "-expect=3")
	third.awaitVoters(3)
	if third.book().Applied[1] != 1 {
		t.Error("the third host lacks the quote")
	}
}

// A host with a wrong secret founds nothing, and says who refused it.
func TestWrongSecret(t *testing.T) {
	d := deploy(t, 2)
	first := d.start(0, nil, "-secret=of the network")
	first.awaitVoters(1)
	wrong := d.start(1, []string{d.addr(0)}, "-secret=of another")
	wrong.staysOffline("secret", d.net.Addr(0))
	wrong.stop()
	right := d.start(1, []string{d.addr(0)}, "-secret=of the network")
	right.awaitVoters(2)
}

// A host that knows others only by an address at which they are no more founds nothing, and says which address that is,
// unless it is told to.
func TestStaleAddress(t *testing.T) {
	d := deploy(t, 2)
	old := d.addr(0)
	if err := d.net.Move(0); err != nil {
		t.Fatal(err)
	}
	first := d.start(0, nil)
	first.awaitVoters(1)
	first.mustQuote(1)

	lost := d.start(1, []string{old})
	lost.staysOffline(old)
	if text := lost.printed(); !warns(text, old) {
		t.Errorf("no warning names %s:\n%s", old, text)
	}
	lost.stop()
	joined := d.start(1, []string{d.addr(0)})
	joined.awaitVoters(2)
	if joined.book().Applied[1] != 1 {
		t.Error("the host that joined lacks the quote")
	}
	joined.stop()
	first.stop() // it looks for the other where that was
	alone := d.start(1, []string{old}, "-alone")
	alone.awaitVoters(1)
}

// warns reports whether a log has a warning with all these parts.
func warns(log string, parts ...string) bool {
lines:
	for line := range strings.Lines(log) {
		if !strings.Contains(line, "WARN") {
			continue
		}
		for _, p := range parts {
			if !strings.Contains(line, p) {
				continue lines
			}
		}
		return true
	}
	return false
}

// Hosts that were started with other times and limits than the first are in its group, and are told what holds in it. The
// settings that all have in common can be changed while the group runs.
func TestOtherSettings(t *testing.T) {
	d := deploy(t, 3)
	first := d.start(0, nil)
	first.awaitVoters(1)
	first.mustQuote(1)
	patient := d.start(1, []string{d.addr(0)}, "-election=5s")
	patient.awaitVoters(2)
	limited := d.start(2, []string{d.addr(0)}, "-expect=3", "-voters=1")
	limited.awaitVoters(3)
	for _, s := range []*service{patient, limited} {
		if s.book().Applied[1] != 1 {
			t.Errorf("host %d lacks the quote", s.host)
		}
	}

	for _, setting := range []string{"ExpectMembers", "MaxVoters"} {
		if v := limited.now(); !strings.Contains(strings.Join(v.Group.Notes, "; "), setting) {
			t.Errorf("the status does not say that %s is another: %v", setting, v.Group.Notes)
		}
		if text := limited.printed(); !warns(text, setting) {
			t.Errorf("no warning about %s:\n%s", setting, text)
		}
	}
	if err := limited.call(t.Context(), http.MethodPost, "/voters/1", new(answer)); err != nil {
		t.Fatal(err)
	}
	for _, s := range []*service{first, patient, limited} {
		s.awaitVoters(1)
	}
	if v := limited.now(); strings.Contains(strings.Join(v.Group.Notes, "; "), "MaxVoters") {
		t.Errorf("MaxVoters is as it was asked for, and the status says %v", v.Group.Notes)
	}
}

// A host with a disk whose group is out of reach does not begin again with an empty one, neither with the settings that
// it had nor with others.
func TestAloneWithItsDisk(t *testing.T) {
	d := deploy(t, 2)
	both := []string{d.addr(0), d.addr(1)}
	var services [2]*service
	for host := range services {
		services[host] = d.start(host, both, d.disk(host), "-expect=2")
	}
	services[0].awaitVoters(2)
	services[1].awaitVoters(2)
	services[0].mustQuote(1)
	services[0].kill()
	services[1].kill()
	for _, flags := range [][]string{{"-expect=2"}, {"-expect=1", "-election=5s"}} {
		s := d.start(1, []string{d.addr(1)}, append(flags, d.disk(1))...)
		began := time.Now()
		s.await("missing the other host", func(v view) bool {
			if v.Online {
				t.Fatalf("online with %v: %s", flags, v.node)
			}
			return strings.Contains(v.Reason, "1 of 2 voters") && time.Since(began) > bootstrapDelay+time.Second
		})
		s.stop()
	}
	services[0], services[1] = d.start(0, both, d.disk(0), "-expect=2"), d.start(1, both, d.disk(1), "-expect=2")
	if services[1].book().Applied[1] != 1 {
		t.Error("the quote is lost")
	}
}

// Hosts that lack each other because one was restarted with a wrong secret report that, and do not advise to recover
// the group.
func TestRestartWithWrongSecret(t *testing.T) {
	d := deploy(t, 2)
	both := []string{d.addr(0), d.addr(1)}
	start := func(host int, secret string) *service {
		return d.start(host, both, d.disk(host), "-expect=2", "-secret="+secret)
	}
	first, second := start(0, "right"), start(1, "right")
	first.awaitVoters(2)
	second.awaitVoters(2)
	second.stop()
	second = start(1, "wrong")
	for _, s := range []*service{first, second} {
		v := s.await("says why", func(v view) bool {
			return !v.Online && strings.HasPrefix(v.Reason, "1 peer of this network is rejected: another network secret")
		})
		if !strings.Contains(v.Reason, "no quorum") || strings.Contains(v.Reason, "Recover") {
			t.Errorf("host %d: %s", s.host, v.Reason)
		}
	}
	second.stop()
	start(1, "right").awaitVoters(2)
}
