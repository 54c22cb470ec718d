package member

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
)

// Before a member confirms a grant or a renewal, it ensures that the same-host registry has a record that outlasts the lease. A later
// history on the host waits for these records; see gracePeriod.

// recordInterval limits the writes of a busy collection. A record reserves this much time beyond the known leases, and is reduced to
// the known leases after the same time.
const recordInterval = time.Second

// leaseRecorder writes the records of one collection on a node. It is safe for concurrent use, and a nil leaseRecorder does nothing.
type leaseRecorder struct {
	// registry is nil until the group's id is known, which is before any handle can propose a command.
	registry atomic.Pointer[local.Leases]
	// failed is set while the latest write has failed.
	failed atomic.Bool

	mu sync.Mutex // serializes the writes, and guards running and recordedLeases.written
	// running is set while the collection has an open handle.
	running bool
}

// recordedLeases tracks the leases of one gracePeriod's history.
type recordedLeases struct {
	// settling is set while written may overstate the leases, and a timer is about to correct it.
	settling atomic.Bool
	written  local.LeaseRecord

	mu sync.Mutex // guards the following fields; it is never held during I/O, so the disk cannot delay Apply
	// version is the latest version that the replica has had with leases, or at which the last lease ended.
	version uint64
	// end is when the last lease of that version expires in the group's time, and expires is the same on the wall clock. Both are in
	// Unix nanoseconds, and zero if there is no lease.
	end, expires int64
}

// start must be called when a handle is opened.
func (r *leaseRecorder) start(registry *local.Leases) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.registry.Store(registry)
	r.running = true
}

// observe records the leases of a state machine, which has just applied a command or entered the history of g.
func (r *leaseRecorder) observe(g *gracePeriod, m *stateMachine) {
	if r == nil || m.data.Token() == 0 { // the collection has never had a lease
		return
	}
	l := &g.leases
	at, end := m.data.Applied(), m.data.Table().LastLeaseEnd(m.kind.IsLock())
	l.mu.Lock()
	defer l.mu.Unlock()
	if at.Version <= l.version || (end == 0 && l.end == 0) { // a new state machine may repeat commands
		return
	}
	if end < l.end { // the record of the lease may belong to a member that has stopped
		r.settleLater(g)
	}
	l.version = at.Version
	l.end, l.expires = end, 0
	if end != 0 {
		l.expires = time.Now().UnixNano() + min(end-at.Time, int64(engine.MaxLease))
	}
}

// cover ensures that a record outlasts all leases that the replica has applied in the history of g, which may be nil.
func (r *leaseRecorder) cover(g *gracePeriod) error {
	if r == nil || g == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	next := g.currentRecord()
	if next.Expires <= g.leases.written.Reserved && !r.failed.Load() {
		return nil
	}
	if r.running { // otherwise nothing would retract the reservation
		next.Reserved = next.Expires + int64(recordInterval)
		r.settleLater(g)
	}
	return r.writeLocked(g, next)
}

func (r *leaseRecorder) settleLater(g *gracePeriod) {
	if g.leases.settling.CompareAndSwap(false, true) {
		time.AfterFunc(recordInterval, func() {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.settleLocked(g)
		})
	}
}

// settleLocked reduces the record of g to the known leases.
func (r *leaseRecorder) settleLocked(g *gracePeriod) {
	if g == nil {
		return
	}
	isDue := g.leases.settling.Swap(false)
	if isDue && r.running {
		_ = r.writeLocked(g, g.currentRecord()) // the previous record still covers the leases
	}
}

// stop settles the record of g, which may be nil, and ends the writes in the background.
func (r *leaseRecorder) stop(g *gracePeriod) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.settleLocked(g)
	r.running = false
}

func (r *leaseRecorder) writeLocked(g *gracePeriod, next local.LeaseRecord) error {
	err := r.registry.Load().Replace(g.leases.written, next)
	r.failed.Store(err != nil)
	if err != nil {
		return registryError(err)
	}
	g.leases.written = next
	return nil
}

// currentRecord returns a record of the known leases that reserves nothing.
func (g *gracePeriod) currentRecord() local.LeaseRecord {
	l := &g.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	return local.LeaseRecord{History: g.id, Version: l.version, Writer: rand.Uint64(), Written: time.Now().UnixNano(), Expires: l.expires}
}

// forgottenBy returns the records of other histories that were unexpired when g first needed them.
func (r *leaseRecorder) forgottenBy(g *gracePeriod) ([]local.LeaseRecord, error) {
	if known := g.forgotten.Load(); known != nil {
		return *known, nil
	}
	records, err := r.registry.Load().Unexpired()
	if err != nil {
		return nil, registryError(err)
	}
	records = slices.DeleteFunc(records, func(record local.LeaseRecord) bool { return record.History == g.id })
	g.forgotten.Store(&records)
	return records, nil
}

func registryError(err error) error {
	return fmt.Errorf("leases on one host need the same-host registry; repair its directory, or set %s to another one for all programs: %w",
		local.Env, err)
}
