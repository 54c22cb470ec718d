package streams

import (
	"testing"

	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/streams/internal/engine"
	"github.com/mosaik-go/mosaik/streams/internal/fanout"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// The public constants have the same values as the internal constants that they are converted to.
func TestConstants(t *testing.T) {
	t.Parallel()
	for inside, shown := range map[link.Code]Reason{
		link.CodeSuccess: Closed, link.CodeShutdown: Shutdown, link.CodeUnexpectedClose: Disconnected, link.CodeTimeout: TimedOut,
		link.CodeDifferentNetwork: DifferentNetwork, link.CodeUnknownPeer: UnknownPeer, link.CodeStreamNotAllowed: NotAllowed,
		link.CodeStreamNotFound: NotFound, link.CodeStreamSchemaMismatch: SchemaMismatch, link.CodeStreamTooSlow: TooSlow,
		link.CodeStreamNoKeys: NoKeys, link.CodeStreamNoCapacity: NoCapacity,
	} {
		if Reason(inside) != shown {
			t.Errorf("reason %q is %d internally and %d publicly", inside, inside, shown)
		}
	}
	for inside, shown := range map[fanout.Policy]Policy{
		fanout.Block: Block, fanout.Disconnect: Disconnect, fanout.DropNewest: DropNewest, fanout.DropOldest: DropOldest,
	} {
		if Policy(inside) != shown {
			t.Errorf("policy %v is %d internally and %d publicly", shown, inside, shown)
		}
	}
	for inside, shown := range map[engine.Cause]GapCause{
		engine.Lagged: Lagged, engine.Away: Away, engine.Restarted: ProducerRestarted, engine.Undecodable: Undecodable,
	} {
		if GapCause(inside) != shown {
			t.Errorf("cause %v is %d internally and %d publicly", shown, inside, shown)
		}
	}
	if MaxItemBytes != wire.MaxItem {
		t.Errorf("the item size limit is %d internally and %d publicly", wire.MaxItem, MaxItemBytes)
	}
}
