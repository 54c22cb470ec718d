package local

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// lastLease returns the time until which the records stand for a lease, or now if that is later.
func lastLease(records []LeaseRecord, now int64) int64 {
	unexpired, _ := classifyLeases(slices.Clone(records), now)
	for _, r := range unexpired {
		now = max(now, r.Until())
	}
	return now
}

// The records stand for all reservations, and for the leases of the latest version of each history. A sweep does not change that,
// even if it is interrupted.
func TestSweepPreservesLeases(t *testing.T) {
	t.Parallel()
	const now = 10
	random := rand.New(rand.NewPCG(tier.Seed(), 0))
	for range 2000 {
		var records []LeaseRecord
		want, latest := int64(now), make(map[uint64]LeaseRecord)
		for _, version := range random.Perm(random.IntN(7)) {
			r := LeaseRecord{History: random.Uint64N(2), Version: uint64(version), Expires: random.Int64N(2 * now), Reserved: random.Int64N(now + 4)}
			if parsed, ok := parseLeaseRecord(r.name()); !ok || parsed != r {
				t.Fatalf("%s is parsed as %+v, %v", r.name(), parsed, ok)
			}
			if r.Version >= latest[r.History].Version {
				latest[r.History] = r
			}
			records, want = append(records, r), max(want, r.Reserved)
		}
		for _, r := range latest {
			want = max(want, r.Expires)
		}
		_, obsolete := classifyLeases(records, now)
		for _, removed := range slices.Concat([]LeaseRecord{{History: 2}}, obsolete) { // the first step removes nothing
			records = slices.DeleteFunc(records, func(r LeaseRecord) bool { return r == removed })
			if got := lastLease(records, now); got != want {
				t.Fatalf("%+v stand for a lease until %d, want %d", records, got, want)
			}
		}
		if want == now && len(records) > 0 {
			t.Fatalf("%+v remain without a lease", records)
		}
	}
}
