package mdns

import (
	"net/netip"
	"testing"
	"time"
)

func TestFirstRound(t *testing.T) {
	t.Parallel()
	now, h := time.Now(), make(hints)
	if !new(firstRound).ends(now, 0, h) {
		t.Error("the round did not complete without a link")
	}
	var f firstRound
	if f.ends(now, 1, h) {
		t.Error("the round completed before responses could arrive")
	}
	from := netip.MustParseAddr("192.168.1.2")
	h.hear(now, from, place{ip: from, tcp: 4001}, 0)
	due, _ := h.next(now, func(place) bool { return true })
	if now = now.Add(firstRoundTakes); f.ends(now, 1, h) {
		t.Error("the round completed while a dial was in flight")
	}
	h.checked(now, due[0]) // the check failed
	h.hear(now.Add(time.Minute), from, due[0].place, 0)
	if !f.ends(now, 1, h) || f.ends(now, 1, h) {
		t.Error("the round did not complete exactly once after the first dial failed")
	}
}
