//go:build linux

package deployment

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"
)

// bootstrapDelay is how long a member looks for an existing group before it bootstraps a new group.
const bootstrapDelay = 3 * time.Second

// staysOffline waits until the service's offline reason contains all parts. It then checks that the service does not
// bootstrap a group, for longer than the bootstrap delay.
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
		if v := s.mustView(); v.Online || v.History != "" {
			s.d.t.Fatalf("host %d bootstrapped a group: %s", s.host, v.node)
		}
	}
	ctx, cancel := context.WithTimeout(s.d.t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := s.quote(ctx, 999); err == nil {
		s.d.t.Errorf("host %d accepted a quote", s.host)
	}
	s.d.logf("host %d: %s", s.host, s.mustView().Reason)
}

// A single host needs a number of members, whether or not its own address is among its peers. With 1, it bootstraps the group
// after the delay.
func TestSingleHostBootstraps(t *testing.T) {
	d := deploy(t, 2)
	for host, peers := range [][]string{nil, {d.addr(1)}} {
		joinsOnly := d.start(host, peers)
		joinsOnly.staysOffline("MOSAIK_MEMBERS", "list all hosts")
		joinsOnly.stop()
		start := time.Now()
		s := d.start(host, peers, "-expect=1")
		s.awaitVoters(1)
		if took := time.Since(start); took < bootstrapDelay {
			t.Errorf("host %d bootstrapped the group after %v", host, took)
		}
		s.mustQuote(1)
	}
}

// Two of three hosts are a quorum, so they bootstrap the group although the third host has never responded. The third
// host joins later.
func TestQuorumBootstrapsWithoutLateHost(t *testing.T) {
	d := deploy(t, 3)
	allAddrs := []string{d.addr(0), d.addr(1), d.addr(2)}
	first, second := d.start(0, allAddrs, "-expect=3"), d.start(1, allAddrs, "-expect=3")
	first.awaitVoters(2)
	second.mustQuote(1)
	third := d.start(2, allAddrs, "-expect=3")
	third.awaitVoters(3)
	if third.book().Applied[1] != 1 {
		t.Error("the third host lacks the quote")
	}
}

// A host with the wrong secret does not bootstrap a group, and reports which peer rejected it.
func TestWrongSecret(t *testing.T) {
	d := deploy(t, 2)
	first := d.start(0, nil, "-expect=1", "-secret=the secret of the network")
	first.awaitVoters(1)
	wrong := d.start(1, []string{d.addr(0)}, "-expect=1", "-secret=the secret of another network")
	wrong.staysOffline("secret", d.net.Addr(0))
	wrong.stop()
	right := d.start(1, []string{d.addr(0)}, "-secret=the secret of the network")
	right.awaitVoters(2)
}

// A host whose only peer address is stale reports that address. It does not bootstrap a group unless BootstrapAlone is
// set.
func TestStaleAddress(t *testing.T) {
	d := deploy(t, 2)
	old := d.addr(0)
	if err := d.net.Move(0); err != nil {
		t.Fatal(err)
	}
	first := d.start(0, nil, "-expect=1")
	first.awaitVoters(1)
	first.mustQuote(1)

	lost := d.start(1, []string{old}, "-expect=1")
	lost.staysOffline(old)
	if text := lost.output(); !hasWarning(text, old) {
		t.Errorf("no warning names %s:\n%s", old, text)
	}
	lost.stop()
	joined := d.start(1, []string{d.addr(0)})
	joined.awaitVoters(2)
	if joined.book().Applied[1] != 1 {
		t.Error("the host that joined lacks the quote")
	}
	joined.stop()
	first.stop() // it would otherwise dial the second host's address
	alone := d.start(1, []string{old}, "-alone")
	alone.awaitVoters(1)
}

// hasWarning reports whether a log has a warning that contains all parts.
func hasWarning(log string, parts ...string) bool {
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

// Hosts with different timeouts and limits join the existing group and report which settings differ. The shared
// settings can be changed while the group runs.
func TestHostsWithDifferentSettingsJoin(t *testing.T) {
	d := deploy(t, 3)
	first := d.start(0, nil, "-expect=1")
	first.awaitVoters(1)
	first.mustQuote(1)
	slowElection := d.start(1, []string{d.addr(0)}, "-election=5s")
	slowElection.awaitVoters(2)
	limited := d.start(2, []string{d.addr(0)}, "-expect=3", "-voters=1")
	limited.awaitVoters(3)
	for _, s := range []*service{slowElection, limited} {
		if s.book().Applied[1] != 1 {
			t.Errorf("host %d lacks the quote", s.host)
		}
	}

	for _, setting := range []string{"ExpectMembers", "MaxVoters"} {
		if v := limited.mustView(); !strings.Contains(strings.Join(v.Group.Notes, "; "), setting) {
			t.Errorf("the status does not report that %s differs: %v", setting, v.Group.Notes)
		}
		if text := limited.output(); !hasWarning(text, setting) {
			t.Errorf("no warning about %s:\n%s", setting, text)
		}
	}
	if err := limited.call(t.Context(), http.MethodPost, "/voters/1", new(response)); err != nil {
		t.Fatal(err)
	}
	for _, s := range []*service{first, slowElection, limited} {
		s.awaitVoters(1)
	}
	if v := limited.mustView(); strings.Contains(strings.Join(v.Group.Notes, "; "), "MaxVoters") {
		t.Errorf("MaxVoters has the requested value, but the status reports %v", v.Group.Notes)
	}
}

// A durable host that cannot reach its group does not bootstrap an empty group, even if its settings have changed.
func TestDurableHostDoesNotBootstrapAgain(t *testing.T) {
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
		start := time.Now()
		s.await("missing the other host", func(v view) bool {
			if v.Online {
				t.Fatalf("online with %v: %s", flags, v.node)
			}
			return strings.Contains(v.Reason, "1 of 2 voters") && time.Since(start) > bootstrapDelay+time.Second
		})
		s.stop()
	}
	services[0], services[1] = d.start(0, both, d.disk(0), "-expect=2"), d.start(1, both, d.disk(1), "-expect=2")
	if services[1].book().Applied[1] != 1 {
		t.Error("the quote is lost")
	}
}

// If a host restarts with the wrong secret, both hosts report that as the cause of the quorum loss, and neither advises
// a recovery.
func TestRestartWithWrongSecret(t *testing.T) {
	d := deploy(t, 2)
	both := []string{d.addr(0), d.addr(1)}
	start := func(host int, secret string) *service {
		return d.start(host, both, d.disk(host), "-expect=2", "-secret="+secret)
	}
	first, second := start(0, "the secret of the network"), start(1, "the secret of the network")
	first.awaitVoters(2)
	second.awaitVoters(2)
	second.stop()
	second = start(1, "the secret of another network")
	for _, s := range []*service{first, second} {
		v := s.await("reports the wrong secret", func(v view) bool {
			return !v.Online && strings.HasPrefix(v.Reason, "1 peer of this network is rejected: another network secret")
		})
		if !strings.Contains(v.Reason, "no quorum") || strings.Contains(v.Reason, "Recover") {
			t.Errorf("host %d: %s", s.host, v.Reason)
		}
	}
	second.stop()
	start(1, "the secret of the network").awaitVoters(2)
}
