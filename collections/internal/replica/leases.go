package replica

import "time"

// GrantsLease reports whether a command requests a lock or a new ephemeral row.
func (c *Command) GrantsLease() bool { return c.StartsWith(Grant, PutEphemeral) }

// LeaseTime returns the duration of the lease of a lock or an ephemeral row that a command starts or renews, or else zero.
func (c *Command) LeaseTime(isLock bool) time.Duration {
	if c.GrantsLease() || c.StartsWith(RenewEntries, ExtendEntry) || (isLock && c.StartsWith(Put)) {
		return time.Duration(max(c.Do[0].TTL, 0))
	}
	return 0
}

// LastLeaseEnd returns the latest expiry of the leases in a table, or zero if there is none. If isLock is set, each row is a lease.
func (t *Table) LastLeaseEnd(isLock bool) int64 {
	var last string
	if isLock {
		last, _, _ = t.due.Max()
	} else if t.leases != nil {
		last, _, _ = t.leases.byKey.due.Max()
	}
	end, _ := splitDue(last)
	return end
}
