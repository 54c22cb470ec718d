package replica

import (
	"errors"
	"time"

	"github.com/tidwall/btree"

	"github.com/mosaik-go/mosaik/internal/bridge/collectionadmin"
)

// This file handles the data that expires between a backup and its restore: after the time then, and not after the time now.
// Both are in Unix nanoseconds.

// Expired counts the data that expires between two times. It reads no parts.
func (r *Replica) Expired(then, now int64) (e collectionadmin.Expired) {
	switch rows := r.rows.(type) {
	case *Table:
		e.Entries = len(dueBetween(&rows.due, then, now))
	case *Log:
		e.Items, e.Estimated = rows.expiredItems(then, now)
	}
	for _, q := range r.managedQueues() {
		e.DeadLetters += q.expiredDeadLetters(then, now)
		e.Results += len(dueBetween(&q.managed.results.jobs.due, then, now))
	}
	return e
}

// KeepExpired postpones the expiry of the data that [Replica.Expired] counts by the difference of the times. It changes the state
// outside of Apply, so only the member that bootstraps a history may call it.
func (r *Replica) KeepExpired(then, now int64) {
	age := time.Duration(now-then).Truncate(time.Second) + time.Second
	switch rows := r.rows.(type) {
	case *Table:
		for _, key := range dueBetween(&rows.due, then, now) {
			c, _ := rows.cell(key)
			rows.due.Delete(dueKey(c.expires, key))
			c.expires += int64(age)
			rows.due.Set(dueKey(c.expires, key), struct{}{})
			rows.tree.set(key, pack(key, c))
		}
	case *Log:
		if n, _ := rows.expiredItems(then, now); n > 0 {
			if r.format >= Format5 {
				rows.expiredBefore = rows.cutoff(then)
			}
			rows.KeepFor += age
		}
	}
	for _, q := range r.managedQueues() {
		if q.expiredDeadLetters(then, now) > 0 {
			q.managed.policy.FailedTTL += age
		}
		results := &q.managed.results.jobs
		for _, key := range dueBetween(&results.due, then, now) {
			e, _ := results.get(key)
			results.set(key, e.value, e.expires+int64(age))
		}
	}
}

// managedQueues returns the collection if it is a managed queue, or the queues of a log's worker groups.
func (r *Replica) managedQueues() (all []*Queue) {
	if r.Managed() {
		return []*Queue{r.Queue()}
	}
	if r.kind == KindLog {
		for w := range r.Log().AllWorkers() {
			all = append(all, w.Queue())
		}
	}
	return all
}

// expiredItems counts the items that pass the age limit. If that depends on the content of a part, n is an upper bound.
func (l *Log) expiredItems(then, now int64) (n uint64, estimated bool) {
	if l.KeepFor == 0 || now <= then {
		return 0, false
	}
	noParts := func(uint64, int, int) ([]byte, error) { return nil, errors.ErrUnsupported }
	first, firstErr := l.Oldest(noParts, then)
	cutoff := now - int64(l.KeepFor) + 1
	end, endErr := l.Search(noParts, cutoff)
	if endErr != nil {
		end = l.segmentAt(cutoff).next
	}
	end = min(end, l.protectedFrom())
	return max(end, first) - first, firstErr != nil || endErr != nil || l.KeepUnread
}

func (q *Queue) expiredDeadLetters(then, now int64) int {
	ttl := int64(q.managed.policy.FailedTTL)
	if ttl == 0 {
		return 0
	}
	return len(dueBetween(&q.failed, then-ttl, now-ttl))
}

// dueBetween returns the keys in an index of dueKeys whose times are between two times.
func dueBetween(index *btree.Map[string, struct{}], then, now int64) (keys []string) {
	index.Scan(func(k string, _ struct{}) bool {
		at, key := splitDue(k)
		if at > then && at <= now {
			keys = append(keys, key)
		}
		return at <= now
	})
	return keys
}
