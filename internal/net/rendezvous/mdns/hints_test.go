package mdns

import (
	"encoding/binary"
	"net/netip"
	"testing"
	"time"
)

var t0 = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func all(endpoint) bool  { return true }
func none(endpoint) bool { return false }

func ipOf(n int) netip.Addr {
	return netip.AddrFrom4([4]byte{10, byte(n >> 16), byte(n >> 8), byte(n)})
}

// endpointOf returns an endpoint of peer n.
func endpointOf(n int, at netip.Addr) endpoint {
	e := endpoint{ip: at, tcp: 4001}
	binary.BigEndian.PutUint32(e.peer[:], uint32(n)+1)
	return e
}

func TestHintIsCheckedOnce(t *testing.T) {
	t.Parallel()
	h, e := make(hints), endpointOf(1, ipOf(1))
	h.add(t0, ipOf(1), e, time.Second)
	if due, at := h.next(t0, all); len(due) != 0 || !at.Equal(t0.Add(time.Second)) {
		t.Fatalf("due %v, next at %v", due, at)
	}
	now := t0.Add(time.Second)
	due, _ := h.next(now, all)
	if len(due) != 1 || due[0].endpoint != e {
		t.Fatalf("due %v", due)
	}
	h.add(now, ipOf(1), e, 0)
	if more, _ := h.next(now, all); len(more) != 0 {
		t.Errorf("%v has two checks in flight", more)
	}
	// Checks of an endpoint back off, regardless of how often it is announced and whether they succeed.
	for _, ok := range []bool{false, true} {
		checks := 0
		for end := now.Add(time.Hour); now.Before(end); now = now.Add(time.Second) {
			for _, c := range due {
				checks++
				c.ok = ok
				h.checked(now, c)
			}
			h.add(now, ipOf(1), e, 0)
			due, _ = h.next(now, all)
		}
		if checks < 55 || checks > 70 {
			t.Errorf("%d checks in an hour, want about one a minute", checks)
		}
	}
	for _, c := range due {
		h.checked(now, c)
	}
	h.next(now.Add(3*checkBackoff.Max), all)
	if len(h) != 0 {
		t.Errorf("%d idle neighbors were not removed", len(h))
	}
}

func TestUnwantedHintIsNotChecked(t *testing.T) {
	t.Parallel()
	h := make(hints)
	h.add(t0, ipOf(1), endpointOf(1, ipOf(1)), 0)
	if due, _ := h.next(t0, none); len(due) != 0 {
		t.Errorf("%v is checked although it is not wanted", due)
	}
}

// The nodes of one host are checked in sequence, without a delay between them.
func TestManyNodesOfOneHost(t *testing.T) {
	t.Parallel()
	h := make(hints)
	for n := range maxHints {
		h.add(t0, ipOf(1), endpointOf(n, ipOf(1)), 0)
	}
	for n := range maxHints {
		due, _ := h.next(t0, all)
		if len(due) != 1 {
			t.Fatalf("check %d: due %v", n, due)
		}
		due[0].ok = true
		h.checked(t0, due[0])
	}
}

// Neighbors that announce an endless stream of peers cannot lock out a later, honest neighbor.
func TestFloodOfHints(t *testing.T) {
	t.Parallel()
	for _, addresses := range []int{1, 250, 100_000} {
		h := make(hints)
		honest := endpointOf(1<<22, ipOf(1<<22))
		count, checks := 0, 0
		inFlight := make(map[check]time.Time) // checks in flight, each of which runs until its timeout
		const late = 5 * time.Minute          // when the honest neighbor starts to announce
		var found time.Duration
		for since := time.Duration(0); found == 0; since += time.Second {
			now := t0.Add(since)
			for range 1000 {
				count++
				from := ipOf(count % addresses)
				h.add(now, from, endpointOf(count, from), 0)
			}
			if since >= late {
				h.add(now, honest.ip, honest, 0)
			}
			for c, end := range inFlight {
				if !now.Before(end) {
					delete(inFlight, c)
					h.checked(now, c)
				}
			}
			due, _ := h.next(now, all)
			for _, c := range due {
				inFlight[c] = now.Add(checkTimeout)
				checks++
				if c.endpoint == honest {
					found = since - late + 1
				}
			}
			if len(h) > maxNeighbors || len(inFlight) > maxChecks || since > time.Hour {
				t.Fatalf("%d addresses: after %v there are %d neighbors and %d checks", addresses, since, len(h), len(inFlight))
			}
		}
		t.Logf("a flood from %d addresses: %d checks in %v, honest neighbor checked after %v", addresses, checks, late, found)
		if addresses < 1000 && found > 5*time.Second {
			t.Errorf("with a flood from %d addresses the honest neighbor was checked after %v", addresses, found)
		}
	}
}

func TestEndBackoffs(t *testing.T) {
	t.Parallel()
	h, e := make(hints), endpointOf(1, ipOf(1))
	h.add(t0, ipOf(1), e, 0)
	h.checked(t0, check{from: ipOf(1), endpoint: e})
	h.endBackoffs(t0)
	h.add(t0, ipOf(1), e, 0)
	if due, _ := h.next(t0, all); len(due) != 1 {
		t.Errorf("due checks: %v, want one", due)
	}
}
