package replica

import (
	"encoding/binary"
	"slices"
	"time"
)

// This file prepares the state of a backup for programs that have seen later writes. The functions change the state outside of
// Apply, so only the member that bootstraps a history may call them.

// RolledBack reports whether the history descends from a backup, so that programs may have seen writes that it lacks.
func (h *History) RolledBack() bool {
	return h != nil && slices.ContainsFunc(h.forks, func(f Fork) bool { return f.Backup })
}

// RevokeClaims makes all workers lose their jobs, because what they have written for a job may be missing from the backup. A
// taken job keeps its lease, so that it does not run again before its worker has had time to stop.
func (r *Replica) RevokeClaims() {
	switch rows := r.rows.(type) {
	case *Queue:
		rows.revokeClaims(r)
	case *Log:
		for w := range rows.AllWorkers() {
			w.Queue().revokeClaims(w.jobs)
		}
	}
}

func (q *Queue) revokeClaims(r *Replica) {
	for _, key := range q.jobs.Keys() {
		if j := q.Job(key); j.Token != 0 {
			p, _ := q.item(key)
			j.Token, j.Proof = 0, ""
			q.setJob(r, &p, j)
		}
	}
}

// RevokeLocks makes the holders of a lock lose their leases, and raises the fencing token above all tokens that may have been
// granted after the backup. A held key stays unavailable until its lease expires. groupTime is the group's time at the backup,
// elapsed is the time since then, and now is the wall clock. Times are in Unix nanoseconds.
//
// A token is the group's time or the successor of the previous token, so it grows by at most one per nanosecond. The exception is
// a jump of the group's time, which does not pass the wall clock.
func (r *Replica) RevokeLocks(groupTime int64, elapsed time.Duration, now int64) {
	r.skipTokens(groupTime, elapsed, now)
	t := r.Table()
	for _, row := range slices.Collect(t.Range("", "")) {
		r.token++
		value := binary.BigEndian.AppendUint64(nil, r.token) // a holder recognizes its row by the token
		row.Value.Data = string(value) + row.Value.Data[min(len(value), len(row.Value.Data)):]
		t.tree.set(row.Key, pack(row.Key, cell{row.Value, row.Expires}))
		if e, ok := r.keyQueues.get(row.Key); ok {
			r.keyQueues.set(row.Key, waitQueue{waiters: e.value.waiters}, 0)
		}
	}
}

// RevokeEntries is RevokeLocks for the ephemeral rows of a table. A row remains until its lease expires, so that watchers see its
// removal.
func (r *Replica) RevokeEntries(groupTime int64, elapsed time.Duration, now int64) {
	if r.kind != KindTable || r.token == 0 {
		return
	}
	r.skipTokens(groupTime, elapsed, now)
	leases := r.Table().leases
	for _, e := range leases.all() {
		if !e.value.revoked {
			leases.byKey.set(e.key, entryLease{token: e.value.token}, e.expires)
		}
	}
}

func (r *Replica) skipTokens(groupTime int64, elapsed time.Duration, now int64) {
	last := max(r.token, uint64(max(groupTime, r.applied.Time, 0)))
	r.token = max(r.token, min(max(last+uint64(max(elapsed, 0)), uint64(max(now, 0))), maxTokenFloor))
}

// WritesData reports whether an action changes the elements of a collection, rather than its leases, consumers or settings.
func (a Action) WritesData() bool {
	return (a >= Put && a <= Schedule && a != Grant) || a == Add || a == Edit || a == Enqueue || a == Append || a == AppendIf
}
