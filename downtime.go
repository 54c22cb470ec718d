package mosaik

import (
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/internal/node"
)

// WithMaxDowntime limits how far the time of a group or collection jumps after a restart if this node is its only voter.
// Such a node cannot distinguish a downtime from a clock that is ahead, which makes data expire early. After a longer gap,
// the time stays behind until an operator advances it; see docs/operate/clocks.md. The limit does not apply if NTP confirms
// the clock.
//
// The default is 30 days. [New] fails unless d is between 24 hours and 30 days. It is rounded down to whole minutes.
func WithMaxDowntime(d time.Duration) Option {
	return func(c *node.Config) error {
		if d < 24*time.Hour || d > 720*time.Hour {
			return fmt.Errorf("WithMaxDowntime: %v is not between 24h and 720h", d)
		}
		c.MaxDowntime = d
		return nil
	}
}
