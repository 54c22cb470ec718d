package catalog

import (
	"testing"

	"github.com/mosaik-go/mosaik/discovery/internal/wire"
)

// A change of tags pays for its bytes, and a new group costs whole tenths of a token.
func TestCostLimitsBytes(t *testing.T) {
	t.Parallel()
	before, tagged, joined := entry(self, t0, t0), entry(self, t0, t0+1, "a"), entry(self, t0, t0+1)
	joined.Groups = tagged.Tags
	body := make([]byte, wire.MaxEntryBytes)
	for size := 256; size <= len(body); size += 256 {
		tagged.Body, joined.Body = body[:size], body[:size]
		if cost := Cost(before, tagged); size*FullCost > cost*len(body) {
			t.Errorf("a tag in an entry of %d bytes costs only %d", size, cost)
		}
		if got, want := Cost(before, joined), min(1+10*size/len(body), 10)*FullCost/10; got != want {
			t.Errorf("a group in an entry of %d bytes costs %d, want %d", size, got, want)
		}
	}
}
