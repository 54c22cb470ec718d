package replica

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// A replica that is restored before each command behaves like the original, and its indexes match its leases.
func TestEntryLeasesSurviveSnapshots(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	r, typ := newDeclared(KindTable, 0)
	rng, tokens := rand.New(rand.NewPCG(1, 2)), make([]uint64, 3)
	for now := int64(2); now < 3000; now++ {
		i, ttl := rng.IntN(len(tokens)), time.Duration(rng.IntN(3)*10)
		put := Op{Act: Put, Key: Text(rune('a' + i)), TTL: 15}
		create := PutEphemeralOp(put, [ProofSize]byte{}, 1, 0)
		ops := []Op{
			create, create, create, put, {Act: Delete, Key: put.Key}, {Act: DeleteRange, Key: put.Key}, {Act: Clear},
			RenewEntriesCommand(1, tokens, ttl).Do[0], ExtendEntryOp(string(put.Key), [ProofSize]byte{}, tokens[i], ttl),
		}
		c := NewCommand(typ, ops[rng.IntN(len(ops))])
		c.Format = c.storedFormat()
		if c.AddsData() != c.StartsWith(Put, PutEphemeral) {
			t.Fatalf("action %d is misclassified for a full disk", c.Do[0].Act)
		}
		restored, at := New(KindTable), LogPosition{uint64(now), now}
		if err := restored.Restore(strings.NewReader(snapshotOf(t, r))); err != nil {
			t.Fatal(err)
		}
		want, got := r.Apply(at, &c), restored.Apply(at, &c)
		if got != want || snapshotOf(t, r) != snapshotOf(t, restored) || r.Size() != restored.Size() {
			t.Fatalf("the replicas differ after %+v: results %+v and %+v", c, got, want)
		}
		tokens[i] = max(tokens[i], want.Token)
		l, revoked := r.Table().leases, 0
		for _, e := range l.all() {
			if row, ok := r.Table().Get(e.key); e.value.revoked {
				revoked++
			} else if !ok || row.Expires != 0 {
				t.Fatalf("a lease has outlived its row after %+v", c)
			}
		}
		if l != nil && (l.byToken.Len() != l.byKey.len() || l.revokedByOwner.Len() != revoked) {
			t.Fatalf("the indexes are wrong after %+v", c)
		}
	}
}
