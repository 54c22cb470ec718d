package collection

import (
	"cmp"
	"context"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/table"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
)

// PolicyChange holds the flags that change a policy.
type PolicyChange struct {
	// Values holds the value of each flag. Unlike in a stored policy, a zero Jitter disables jitter.
	Values collections.JobPolicy
	// IsSet reports whether a flag was given.
	IsSet func(flag string) bool
}

// Settings returns the JSON form of the settings whose flags were given.
func (c PolicyChange) Settings() metastore.Policy {
	p := c.Values
	return metastore.Policy{
		MaxAttempts: ifSet(c, "max-attempts", p.MaxAttempts), MaxFailed: ifSet(c, "max-failed", p.MaxFailed),
		Multiplier: ifSet(c, "multiplier", p.Multiplier), Jitter: ifSet(c, "jitter", p.Jitter),
		Backoff: ifSet(c, "backoff", milliseconds(p.Backoff)), MaxBackoff: ifSet(c, "max-backoff", milliseconds(p.MaxBackoff)),
		FailedTTL: ifSet(c, "failed-ttl", milliseconds(p.FailedTTL)),
		ResultTTL: ifSet(c, "result-ttl", milliseconds(p.ResultTTL)), MaxResultBytes: ifSet(c, "max-result-bytes", p.MaxResultBytes),
	}
}

// ifSet returns a pointer to v, or nil if the flag was not given.
func ifSet[T any](c PolicyChange, flag string, v T) *T {
	if !c.IsSet(flag) {
		return nil
	}
	return &v
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// apply returns p with the settings of the given flags, and reports whether any flag was given.
func (c PolicyChange) apply(p collections.JobPolicy) (_ collections.JobPolicy, changed bool) {
	isSet := func(flag string) bool {
		changed = changed || c.IsSet(flag)
		return c.IsSet(flag)
	}
	if isSet("max-attempts") {
		p.MaxAttempts = c.Values.MaxAttempts
	}
	if isSet("backoff") {
		p.Backoff, p.MaxBackoff = c.Values.Backoff, max(p.MaxBackoff, c.Values.Backoff)
	}
	if isSet("max-backoff") {
		p.MaxBackoff = c.Values.MaxBackoff
	}
	if isSet("multiplier") {
		p.Multiplier = c.Values.Multiplier
	}
	if isSet("jitter") {
		p.Jitter = cmp.Or(c.Values.Jitter, -1)
	}
	if isSet("failed-ttl") {
		p.FailedTTL = c.Values.FailedTTL
	}
	if isSet("max-failed") {
		p.MaxFailed = c.Values.MaxFailed
	}
	if isSet("result-ttl") {
		p.ResultTTL = c.Values.ResultTTL
	}
	if isSet("max-result-bytes") {
		p.MaxResultBytes = c.Values.MaxResultBytes
	}
	return p, changed
}

// policySource numbers the changes of a policy, so that only one of several concurrent changes is based on the same policy.
const policySource = "mosaik queue policy"

// store applies the change to the stored policy. It starts again if another run of the command changes the policy meanwhile.
func (c PolicyChange) store(ctx context.Context, q *jsoncollection.QueueClient) error {
	for {
		revision, _, err := q.LastSequence(ctx, policySource)
		if err != nil {
			return err
		}
		p, err := q.Policy(ctx)
		if err != nil {
			return err
		}
		p, _ = c.apply(p)
		write, isDuplicate := collections.DetectDuplicate(collections.WithSequence(ctx, policySource, revision+1))
		if _, err := q.SetPolicy(write, p); err != nil || !isDuplicate() {
			return err
		}
	}
}

// Policy applies a change to the policy of a queue, and prints the result. Without a change it does not write.
func Policy(ctx context.Context, c Config, change PolicyChange, asJSON bool) error {
	return queueKind.withOnline(ctx, c, func(h handle) error {
		q := asQueue(h)
		p, err := q.Policy(ctx)
		if err != nil {
			return err
		}
		if _, ok := change.apply(p); ok {
			if err := change.store(ctx, q); err != nil {
				return err
			}
			if p, err = q.Policy(ctx); err != nil { // with the defaults filled in
				return err
			}
		}
		p.Jitter = max(p.Jitter, 0)
		if asJSON {
			all := PolicyChange{Values: p, IsSet: func(flag string) bool { return p.ResultTTL > 0 || !strings.Contains(flag, "result") }}
			return writeJSON(c.Out, struct {
				Managed bool `json:"managed"` // for scripts that check whether the policy applies
				metastore.Policy
			}{true, all.Settings()})
		}
		_, err = io.WriteString(c.Out, policyTable(p))
		return err
	})
}

// policyTable formats a policy with the names and the syntax of the flags.
func policyTable(p collections.JobPolicy) string {
	maxAttempts, failedTTL, maxFailed := "unlimited", "unlimited", "unlimited"
	if p.MaxAttempts > 0 {
		maxAttempts = strconv.Itoa(p.MaxAttempts)
	}
	if p.FailedTTL > 0 {
		failedTTL = p.FailedTTL.String()
	}
	if p.MaxFailed > 0 {
		maxFailed = strconv.Itoa(p.MaxFailed)
	}
	t := table.Table{AlignLeft: true}
	t.Row("max-attempts", maxAttempts)
	t.Row("backoff", p.Backoff.String())
	t.Row("max-backoff", p.MaxBackoff.String())
	t.Row("multiplier", strconv.FormatFloat(p.Multiplier, 'f', -1, 64))
	t.Row("jitter", strconv.FormatFloat(p.Jitter, 'f', -1, 64))
	t.Row("failed-ttl", failedTTL)
	t.Row("max-failed", maxFailed)
	if p.ResultTTL > 0 {
		t.Row("result-ttl", p.ResultTTL.String())
		t.Row("max-result-bytes", strconv.FormatInt(p.MaxResultBytes, 10))
	}
	return t.String()
}
