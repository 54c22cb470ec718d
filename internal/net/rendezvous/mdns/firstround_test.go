package mdns

import (
	"net/netip"
	"testing"
	"time"
)

func TestFirstRound(t *testing.T) {
	t.Parallel()
	now, h := time.Now(), make(hints)
	if !new(firstRound).tryComplete(now, 0, h) {
		t.Error("the round did not complete without a link")
	}
	var f firstRound
	if f.tryComplete(now, 1, h) {
		t.Error("the round completed before responses could arrive")
	}
	from := netip.MustParseAddr("192.168.1.2")
	h.add(now, from, endpoint{ip: from, tcp: 4001}, 0)
	due, _ := h.next(now, func(endpoint) bool { return true })
	now = now.Add(firstRoundDuration)
	if f.tryComplete(now, 1, h) {
		t.Error("the round completed while a dial was in flight")
	}
	h.checked(now, due[0]) // the check failed
	h.add(now.Add(time.Minute), from, due[0].endpoint, 0)
	if !f.tryComplete(now, 1, h) || f.tryComplete(now, 1, h) {
		t.Error("the round did not complete exactly once after the first dial failed")
	}
}
