package overlay

import (
	"errors"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

func newAddresses(texts ...string) *Addresses {
	return NewAddresses(peer(0), rand.New(rand.NewPCG(1, 1)), texts)
}

// A name with IPv4 and IPv6 addresses counts as reached if one address family responds.
func TestDualStackAddress(t *testing.T) {
	t.Parallel()
	a := newAddresses("localhost", "localhost")
	if due, _ := a.Due(t0, func(id.PeerID) Presence { return Absent }, true, 8); len(due) != 1 {
		t.Fatalf("due %+v", due)
	}
	six := Target{Addrs: []string{"/ip6/::1/tcp/1"}, Err: errDown}
	if k := a.Done("localhost", []Target{six, {Addrs: []string{"/ip4/127.0.0.1/tcp/1"}, Err: errDown}}, nil, t0); k.Failure() == nil || len(k.Relevant()) != 2 {
		t.Errorf("nothing responds: %+v", k)
	}
	four := Target{Addrs: []string{"/ip4/127.0.0.1/tcp/1"}, Peer: peer(1), LastResponse: t0}
	dead := Target{Addrs: []string{"/ip4/127.0.0.2/tcp/1"}, Err: errDown}
	if k := a.Done("localhost", []Target{six, four, dead}, nil, t0); len(k.Relevant()) != 2 || k.Failure() != errDown {
		t.Errorf("one of two hosts in a family responds: %+v, %v", k.Relevant(), k.Failure())
	}
	if k := a.Done("localhost", []Target{six, four}, nil, t0); k.Failure() != nil {
		t.Errorf("one family responds: %v", k.Failure())
	}
	of := func(p id.PeerID) Presence {
		if p == peer(1) {
			return Present
		}
		return Absent
	}
	if due, next := a.Due(t0.Add(time.Second), of, false, 8); len(due) != 0 || !next.Equal(t0.Add(time.Second+presencePollInterval)) || a.NumMissing() != 0 || len(a.TakeReached()) != 1 {
		t.Errorf("due %+v, next check at %v", due, next)
	}
}

func TestLogThrottle(t *testing.T) {
	t.Parallel()
	var c LogThrottle
	for i, x := range []struct {
		after  time.Duration
		reason string
		want   bool
	}{
		{0, "", false}, {logDelay, "", true}, {time.Minute, "", false}, {time.Minute, "refused", true}, {2 * time.Minute, "refused", false},
		{time.Minute + logRepeatInterval, "refused", true},
	} {
		if got := c.allow(x.reason, t0.Add(x.after)); got != x.want {
			t.Errorf("%d: after %v with reason %q: %v", i, x.after, x.reason, got)
		}
	}
	c.reset()
	if c.allow("", t0) || c.allow("", t0.Add(logDelayLong-1)) || !c.allow("", t0.Add(logDelayLong)) {
		t.Error("a contact that was reached before does not get the longer delay")
	}
}

// The failures of many hosts behind one name are summarized in one message.
func TestFailureOfManyHostsIsSummarized(t *testing.T) {
	t.Parallel()
	a := &Address{Raw: "nodes.example"}
	for range 16 {
		a.Targets = append(a.Targets, Target{Addrs: []string{"/ip4/10.0.0.1/tcp/1"}, Err: errDown})
	}
	err := a.Failure()
	if want := strings.Repeat(errDown.Error()+"; ", 3) + "and 13 more"; err.Error() != want || !errors.Is(err, errDown) {
		t.Errorf("%q, want %q", err, want)
	}
}

func TestHosts(t *testing.T) {
	t.Parallel()
	target := func(family string, responded bool) Target {
		s := Target{Addrs: []string{"/" + family + "/host/tcp/4001"}}
		if responded {
			s.Checked, s.LastResponse = time.Unix(1, 0), time.Unix(1, 0)
		}
		return s
	}
	up4, up6, down4, down6 := target("ip4", true), target("ip6", true), target("ip4", false), target("ip6", false)
	for name, c := range map[string]struct {
		targets []Target
		hosts   []Target
	}{
		"unresolved":                      {nil, []Target{{}}},
		"silent dual-stack host":          {[]Target{down4, down6}, []Target{down4}},
		"two of five":                     {[]Target{up4, up4, down4, down4, down4}, []Target{up4, up4, down4, down4, down4}},
		"dual stack with a missing host":  {[]Target{up4, up6, up4, up6, down6}, []Target{up6, up6, down6}},
		"dual stack without IPv6 routing": {[]Target{down6, down6, down6, up4, up4}, []Target{up4, up4}},
	} {
		if hosts := (&Address{Targets: c.targets}).Hosts(); !reflect.DeepEqual(hosts, c.hosts) {
			t.Errorf("%s: got the hosts %v, want %v", name, hosts, c.hosts)
		}
	}
}
