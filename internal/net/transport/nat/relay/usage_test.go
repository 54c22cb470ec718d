package relay

import (
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

// With all reservations in use, a relay has room for each node's gossip links and first probes, and for 200 clients of one
// node. It reports only the limits that are almost reached.
func TestDefaultLimitsCarryAllReservations(t *testing.T) {
	t.Parallel()
	srv := NewServer(unmeteredHost{}, DefaultLimits)
	nodes := DefaultLimits.Reservations
	peer := func(i int) id.PeerID { return id.PeerID{byte(i % nodes)} }
	for i := range nodes {
		srv.reservations[peer(i)] = 1
	}
	connect := func(from, to int) {
		if err := srv.addCircuit(peer(from), peer(to)); err != nil {
			t.Fatalf("circuit %d: %v", srv.circuits+1, err)
		}
	}
	for i := range nodes {
		for j := range 10 {
			connect(i, i+j+1)
		}
	}
	wantNear := func(want ...string) {
		t.Helper()
		var got []string
		for _, u := range srv.Sample(time.Second) {
			if u.NearLimit() {
				got = append(got, u.String())
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("the relay reports %q, want %q", got, want)
		}
	}
	srv.written.Add(30 << 20)
	wantNear("256 of 256 reservations", "30720 of 32768 KiB/s")
	for i := range 200 {
		connect(i+1, 0)
	}
	wantNear("256 of 256 reservations", "220 of 240 connections for one peer")
}

type unmeteredHost struct{ Host }

func (unmeteredHost) AddMetrics(_, _, _ int) {}
