package overlay

import (
	"errors"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

func newAddresses(texts ...string) *Addresses {
	return NewAddresses(peer(0), rand.New(rand.NewPCG(1, 1)), texts)
}

// A name with IPv4 and IPv6 addresses counts as reached if one address family responds.
func TestAddressOfTwoFamilies(t *testing.T) {
	t.Parallel()
	a := newAddresses("localhost", "localhost")
	if due, _ := a.Due(t0, func(id.PeerID) Presence { return Absent }, true, 8); len(due) != 1 {
		t.Fatalf("due %+v", due)
	}
	six := Spot{Addrs: []string{"/ip6/::1/tcp/1"}, Err: errDown}
	if k := a.Done("localhost", []Spot{six, {Addrs: []string{"/ip4/127.0.0.1/tcp/1"}, Err: errDown}}, nil, t0); k.Failure() == nil || len(k.Relevant()) != 2 {
		t.Errorf("nothing responds: %+v", k)
	}
	four := Spot{Addrs: []string{"/ip4/127.0.0.1/tcp/1"}, Peer: peer(1), Answered: t0}
	dead := Spot{Addrs: []string{"/ip4/127.0.0.2/tcp/1"}, Err: errDown}
	if k := a.Done("localhost", []Spot{six, four, dead}, nil, t0); len(k.Relevant()) != 2 || k.Failure() != errDown {
		t.Errorf("one of two hosts in a family responds: %+v, %v", k.Relevant(), k.Failure())
	}
	if k := a.Done("localhost", []Spot{six, four}, nil, t0); k.Failure() != nil {
		t.Errorf("one family responds: %v", k.Failure())
	}
	of := func(p id.PeerID) Presence {
		if p == peer(1) {
			return Present
		}
		return Absent
	}
	if due, next := a.Due(t0.Add(time.Second), of, false, 8); len(due) != 0 || !next.Equal(t0.Add(time.Second+checkTick)) || a.Sought() != 0 || len(a.Met()) != 1 {
		t.Errorf("due %+v, next check at %v", due, next)
	}
}

func TestComplaint(t *testing.T) {
	t.Parallel()
	var c Complaint
	for i, x := range []struct {
		after  time.Duration
		reason string
		want   bool
	}{
		{0, "", false}, {tellAfter, "", true}, {time.Minute, "", false}, {time.Minute, "refused", true}, {2 * time.Minute, "refused", false},
		{time.Minute + tellAgain, "refused", true},
	} {
		if got := c.tell(x.reason, t0.Add(x.after)); got != x.want {
			t.Errorf("%d: after %v with reason %q: %v", i, x.after, x.reason, got)
		}
	}
	c.reached()
	if c.tell("", t0) || c.tell("", t0.Add(tellLater-1)) || !c.tell("", t0.Add(tellLater)) {
		t.Error("a contact that was reached before does not get the longer delay")
	}
}

// The failures of many hosts behind one name are summarized in one message.
func TestFailureOfManyMachines(t *testing.T) {
	t.Parallel()
	a := &Address{Text: "nodes.example"}
	for range 16 {
		a.Spots = append(a.Spots, Spot{Addrs: []string{"/ip4/10.0.0.1/tcp/1"}, Err: errDown})
	}
	err := a.Failure()
	if want := strings.Repeat(errDown.Error()+"; ", 3) + "and 13 more"; err.Error() != want || !errors.Is(err, errDown) {
		t.Errorf("%q, want %q", err, want)
	}
}
