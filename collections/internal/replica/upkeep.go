package replica

import "github.com/mosaik-go/mosaik/internal/policy/overload"

// IsUpkeep reports whether the command renews or ends a lease, fences an earlier command, or is a conversion, for which
// those wait. lock is true if the collection is a lock.
func (c *Command) IsUpkeep(lock bool) overload.Upkeep {
	if c.Turn != 0 && c.Turn&1 == 0 { // a Heartbeat, which precedes the Grant of a contended key
		return false
	}
	if len(c.Do) == 0 {
		return overload.Upkeep(lock || c.Format != 0 || (c.Identity != nil && len(c.If) == 0))
	}
	switch c.Do[0].Act {
	case Complete, Extend, Release, Fail, Detach, CommitCursor, ReleaseCursor, RenewEntries, ExtendEntry:
		return true
	case Grant:
		return false
	default:
		return overload.Upkeep(lock)
	}
}
