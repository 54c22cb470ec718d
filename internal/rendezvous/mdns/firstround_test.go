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
		t.Error("a node without a link waits")
	}
	var f firstRound
	if f.ends(now, 1, h) {
		t.Error("the round ends before responses can arrive")
	}
	from := netip.MustParseAddr("192.168.1.2")
	h.hear(now, from, place{ip: from, tcp: 4001}, 0)
	due, _ := h.next(now, func(place) bool { return true })
	if now = now.Add(firstRoundTakes); f.ends(now, 1, h) {
		t.Error("the round ends while a dial is in flight")
	}
	h.checked(now, due[0]) // it failed
	h.hear(now.Add(time.Minute), from, due[0].place, 0)
	if !f.ends(now, 1, h) || f.ends(now, 1, h) {
		t.Error("the round does not end exactly once after the first dial has failed")
	}
}
