package metastore

import (
	"cmp"
	"context"
	"fmt"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/bridge/collectionadmin"
)

// changeProgramPolicy applies a change directly to a queue whose policy a program has set, and reports whether it did. The nodes
// apply the whole policy of a definition, which would undo the program's other settings. The definition does not adopt those
// settings, because a repeated Create would then fail.
func (s *Store) changeProgramPolicy(ctx context.Context, key Key, r *record, change Config) (bool, error) {
	if change.Policy == nil || r.State != stateActive || r.PolicyChanged { // a pending change is later than the queue's policy
		return false, nil
	}
	if _, err := r.configWith(key, change); err != nil {
		return false, err
	}
	client, err := jsoncollection.Queues.Client(s.net, key.Name, s.opts.Access...)
	if err != nil {
		return false, err
	}
	defer client.Close()
	q := client.(*jsoncollection.QueueClient)
	current, err := q.Policy(ctx)
	if err != nil {
		return false, fmt.Errorf("%w: cannot read the policy of the %v: %w", groups.ErrNotApplied, key, err)
	}
	defined := collections.JobPolicy(collectionadmin.JobPolicy(valueOf(r.Config.Policy).JobPolicy()).WithDefaults())
	current.MaxResultBytes = cmp.Or(current.MaxResultBytes, defined.MaxResultBytes) // a queue without results does not store it
	if current == defined {
		return false, nil
	}
	current.MaxBackoff = max(current.MaxBackoff, duration(change.Policy.Backoff))
	merged := Config{Policy: policyOf(current)}.with(change)
	if err := merged.check(jsoncollection.Queues); err != nil {
		return false, err
	}
	_, err = q.SetPolicy(ctx, merged.Policy.JobPolicy())
	return err == nil, err
}

// policyOf is the inverse of [Policy.JobPolicy] for the stored policy of a queue.
func policyOf(p collections.JobPolicy) *Policy {
	return &Policy{
		MaxAttempts: &p.MaxAttempts, Backoff: milliseconds(p.Backoff), MaxBackoff: milliseconds(p.MaxBackoff), Multiplier: &p.Multiplier,
		Jitter: new(max(p.Jitter, 0)), FailedTTL: milliseconds(p.FailedTTL), MaxFailed: &p.MaxFailed,
		ResultTTL: milliseconds(p.ResultTTL), MaxResultBytes: &p.MaxResultBytes,
	}
}
