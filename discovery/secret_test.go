package discovery

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// A peer that has restarted may have another secret than at its last rejection.
func TestSecretMismatchBelongsToOneRun(t *testing.T) {
	t.Parallel()
	table, peer, rejectedAt := newMismatchTable(), PeerID{1}, time.Now()
	table.record(peer, "", rejectedAt)
	if !table.since(peer, rejectedAt.Add(-time.Second)) {
		t.Error("the mismatch does not apply to the rejected run")
	}
	if table.since(peer, rejectedAt.Add(time.Second)) {
		t.Error("the mismatch applies to a later run")
	}
}

// The number of secret mismatches that are tracked and logged is bounded, and old mismatches expire.
func TestSecretMismatchesAreBounded(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	synctest.Test(t, func(t *testing.T) {
		d := &Discovery{mismatches: newMismatchTable(), undialed: undialedPeers{peers: newMismatchTable()}, store: new(store)}
		if d.Note() != "" {
			t.Errorf("note without mismatches = %q, want none", d.Note())
		}
		warned := 0
		stranger := func(n int) {
			if d.mismatches.record(id.PeerIDOf(numberedKey(n)), "", time.Now()) {
				warned++
			}
		}
		stranger(0)
		stranger(0)
		if want := "1 peer of this network is rejected: another network secret"; !strings.HasPrefix(d.Note(), want) || warned != 1 {
			t.Errorf("note %q, want %q; warned %d times, want once", d.Note(), want, warned)
		}
		for n := range 1000 {
			stranger(n)
		}
		if n := len(d.mismatches.status(time.Now())); n != maxMismatches {
			t.Errorf("%d mismatches tracked, want %d", n, maxMismatches)
		}
		if !strings.HasPrefix(d.Note(), "64 peers of this network or more are rejected") {
			t.Errorf("note at the limit = %q", d.Note())
		}
		if warned != mismatchWarnBurst {
			t.Errorf("warned %d times at once, want %d", warned, mismatchWarnBurst)
		}
		for range 600 {
			time.Sleep(time.Second)
			for n := range 20 {
				stranger(n)
			}
		}
		if warned > mismatchWarnBurst+11 {
			t.Errorf("warned %d times after ten minutes", warned)
		}
		d.mismatches.forget(id.PeerIDOf(numberedKey(0)))
		if n := len(d.mismatches.status(time.Now())); n != 19 {
			t.Errorf("%d mismatches are left, want 19", n)
		}
		time.Sleep(mismatchTTL + time.Second)
		if d.Note() != "" {
			t.Errorf("note after expiry = %q, want none", d.Note())
		}
	})
}
