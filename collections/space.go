package collections

import (
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/collectionadmin"
)

// ErrDiskFull reports that a write that adds data was rejected, because the disk of the member that received it or the disks
// of too many voters are full. Such an error also matches [ErrNotApplied]. Reads, deletes, locks, cursors and the handling of
// existing jobs continue, and all writes are accepted again as soon as there is space.
var ErrDiskFull = groups.ErrDiskFull

// AddsData implements groups.CommandClassifier. Locks are exempt, because their holders must be able to renew them. So is the
// metastore, whose writes delete collections, lower their limits and revoke tokens.
func (m *stateMachine) AddsData(c replica.Command) bool {
	exempt := m.kind.isLock() || m.kind == kindMap && m.instance.name == collectionadmin.MetastoreName
	return !exempt && c.AddsData()
}
