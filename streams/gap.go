package streams

import (
	"fmt"

	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/streams/internal/engine"
)

// Gap reports that a consumer has missed Lost consecutive items of one producer. If Exact is false, Lost is only a
// bound. For [ProducerRestarted] and [ProducerLost] it is a lower bound, because the producer's last items may also
// be missing. Otherwise it is an upper bound, because it includes items that do not match the consumer's keys.
// If Exact is false and Lost is zero, the number is unknown.
type Gap struct {
	Producer PeerID
	Lost     uint64
	Exact    bool
	Cause    GapCause
}

// String describes the gap in one line.
func (g Gap) String() string {
	about := ""
	switch {
	case g.Exact:
	case g.Lost == 0, g.Cause == ProducerRestarted, g.Cause == ProducerLost:
		about = "at least "
	default:
		about = "at most "
	}
	return fmt.Sprintf("missing %s%s of %s: %v", about, humanize.Count(g.Lost, "item"), g.Producer.Short(), g.Cause)
}

// GapCause identifies why items are missing.
type GapCause uint8

const (
	// Lagged means that the consumer was too slow. The producer either dropped items or disconnected the consumer (see
	// [Disconnect]), which then missed the items sent until it reconnected. A consumer that subscribes late to a new
	// producer can also get this cause for items that [Producer.Undelivered] has yielded.
	Lagged GapCause = iota + 1
	// Away means that the items were sent while the consumer was disconnected.
	Away
	// ProducerRestarted means that the producer was restarted.
	ProducerRestarted
	// Undecodable means that the codec could not decode an item.
	Undecodable
	// ProducerLost means that the producer crashed, or closed without reporting the loss. Lost is zero. A crash is
	// reported when discovery purges the node, by default after five minutes. If the producer returns even later,
	// another gap counts the missed items.
	ProducerLost
)

// String describes the cause.
func (c GapCause) String() string {
	switch c {
	case Lagged:
		return "the consumer was too slow"
	case Away:
		return "there was no connection"
	case ProducerRestarted:
		return "the producer was restarted"
	case Undecodable:
		return "the item cannot be decoded"
	case ProducerLost:
		return "the producer was lost"
	default:
		return "unknown cause"
	}
}

func gapOf(g engine.Gap) Gap {
	return Gap{Producer: g.Producer, Lost: g.Lost, Exact: g.Exact, Cause: GapCause(g.Cause)}
}
