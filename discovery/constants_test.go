package discovery

import (
	"testing"

	"github.com/mosaik-go/mosaik/discovery/internal/wire"
)

// The public limits equal the limits of the wire format.
func TestPublicLimitsMatchWire(t *testing.T) {
	t.Parallel()
	inside := [...]int{wire.MaxEntryBytes, wire.MaxTags, wire.MaxStreams, wire.MaxGroups, wire.MaxJoinedGroups, wire.MaxFunctions, wire.MaxTickets, wire.MaxTicketBytes}
	shown := [...]int{MaxEntryBytes, MaxTags, MaxStreams, MaxGroups, MaxJoinedGroups, MaxFunctions, MaxTickets, MaxTicketBytes}
	if inside != shown {
		t.Errorf("wire limits %v differ from public limits %v", inside, shown)
	}
}
