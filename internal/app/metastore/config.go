package metastore

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/base/scope"
)

// ErrInvalid reports that a kind, a name or a configuration is invalid.
var ErrInvalid = errors.New("invalid collection")

func invalidf(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrInvalid, fmt.Sprintf(format, args...))
}

// maxNameBytes keeps the name of a collection's group within the limit for names in peer entries.
const maxNameBytes = names.Max - len("keyedlock ")

// Key identifies a collection.
type Key struct{ Kind, Name string }

// ParseKey normalizes a kind and a name. The error wraps [ErrInvalid].
func ParseKey(kind, name string) (Key, error) {
	canonical, _ := scope.Kind(input.Text(kind))
	key := Key{canonical, input.Text(name)}
	switch {
	case jsoncollection.KindOf(key.Kind) == nil:
		return key, invalidf("unknown kind %.40q: want one of %s", kind, strings.Join(jsoncollection.KindNames(), ", "))
	case key.Name == "" || len(key.Name) > maxNameBytes:
		return key, invalidf("the name has %d bytes, want 1 to %d", len(key.Name), maxNameBytes)
	case !utf8.ValidString(key.Name) || strings.ContainsFunc(key.Name, func(r rune) bool { return !unicode.IsPrint(r) }):
		return key, invalidf("the name %q has a character that is not printable", key.Name)
	case key.Name == MapName:
		return key, invalidf("the name %q is reserved", key.Name)
	}
	return key, nil
}

// String returns the kind and the quoted name.
func (k Key) String() string { return fmt.Sprintf("%s %q", k.Kind, k.Name) }

// These are the values of [Config.Values].
const (
	ValuesJSON    = "json"    // string keys, integer priorities and JSON values
	ValuesUntyped = "untyped" // the first writer declares the types
)

// Config holds the settings of a collection. A nil field is not set; in a change, it keeps the current setting. Zero
// removes a limit.
type Config struct {
	Values string  `json:"values,omitempty"` // cannot be changed; the default is ValuesJSON
	Quota  *int64  `json:"quota,omitempty"`  // see collections.Quota
	Bound  *int    `json:"bound,omitempty"`  // see collections.Bounded
	Policy *Policy `json:"policy,omitempty"`

	KeepBytes *int64   `json:"keep_bytes,omitempty"`  // see collections.KeepBytes
	KeepFor   *float64 `json:"keep_for_ms,omitempty"` // in milliseconds; see collections.KeepFor
}

// Policy holds the settings of a [collections.JobPolicy], with durations in milliseconds. Zero selects the default,
// except that it disables jitter.
type Policy struct {
	MaxAttempts *int     `json:"max_attempts,omitempty"`
	Backoff     *float64 `json:"backoff_ms,omitempty"`
	MaxBackoff  *float64 `json:"max_backoff_ms,omitempty"`
	Multiplier  *float64 `json:"multiplier,omitempty"`
	Jitter      *float64 `json:"jitter,omitempty"`
	FailedTTL   *float64 `json:"failed_ttl_ms,omitempty"`
	MaxFailed   *int     `json:"max_failed,omitempty"`

	ResultTTL      *float64 `json:"result_ttl_ms,omitempty"`
	MaxResultBytes *int64   `json:"max_result_bytes,omitempty"`
}

// with returns c with the settings that are set in change.
func (c Config) with(change Config) Config {
	c.Values, c.Quota, c.Bound = cmp.Or(change.Values, c.Values), cmp.Or(change.Quota, c.Quota), cmp.Or(change.Bound, c.Bound)
	c.KeepBytes, c.KeepFor = cmp.Or(change.KeepBytes, c.KeepBytes), cmp.Or(change.KeepFor, c.KeepFor)
	if p := change.Policy; p != nil {
		old := valueOf(c.Policy)
		c.Policy = &Policy{
			cmp.Or(p.MaxAttempts, old.MaxAttempts), cmp.Or(p.Backoff, old.Backoff), cmp.Or(p.MaxBackoff, old.MaxBackoff),
			cmp.Or(p.Multiplier, old.Multiplier), cmp.Or(p.Jitter, old.Jitter), cmp.Or(p.FailedTTL, old.FailedTTL), cmp.Or(p.MaxFailed, old.MaxFailed),
			cmp.Or(p.ResultTTL, old.ResultTTL), cmp.Or(p.MaxResultBytes, old.MaxResultBytes),
		}
	}
	return c
}

// includes reports whether applying other to c would have no effect.
func (c Config) includes(other Config) bool {
	effective := func(c Config) []any {
		return []any{c.Values, valueOf(c.Quota), valueOf(c.Bound), valueOf(c.Policy).JobPolicy(), c.KeepBytes, valueOf(c.KeepFor)}
	}
	return reflect.DeepEqual(effective(c), effective(c.with(other)))
}

// check returns an error if the settings are invalid for a kind. The error wraps [ErrInvalid].
func (c Config) check(k *jsoncollection.Kind) error {
	switch {
	case c.Values != "" && c.Values != ValuesJSON && c.Values != ValuesUntyped:
		return invalidf("values is %.40q, want %q or %q", c.Values, ValuesJSON, ValuesUntyped)
	case k.IsLock && (c.Values != "" || c.Quota != nil):
		return invalidf("a %s has no settings", k.Name)
	case valueOf(c.Quota) < 0 || valueOf(c.Bound) < 0:
		return invalidf("a quota or a bound cannot be negative")
	case c.Bound != nil && !k.HasBound:
		return invalidf("a %s has no bound; only a vec and a queue do", k.Name)
	case c.Quota != nil && k == jsoncollection.Logs:
		return invalidf("a log has no quota; its retention limits its size")
	case (c.KeepBytes != nil || c.KeepFor != nil) && k != jsoncollection.Logs:
		return invalidf("a %s has no retention; only a log does", k.Name)
	case valueOf(c.KeepBytes) < 0 || valueOf(c.KeepFor) < 0:
		return invalidf("the retention cannot be negative")
	case c.Policy == nil:
		return nil
	case k != jsoncollection.Queues:
		return invalidf("a %s has no policy; only a queue does", k.Name)
	case valueOf(c.Policy.Jitter) < 0:
		return invalidf("the jitter cannot be negative")
	}
	if err := c.Policy.JobPolicy().Validate(); err != nil {
		return invalidf("%v", err)
	}
	return nil
}

// JobPolicy returns the policy in the form of package collections.
func (p Policy) JobPolicy() collections.JobPolicy {
	out := collections.JobPolicy{
		MaxAttempts: valueOf(p.MaxAttempts), Backoff: duration(p.Backoff), MaxBackoff: duration(p.MaxBackoff),
		Multiplier: valueOf(p.Multiplier), FailedTTL: duration(p.FailedTTL), MaxFailed: valueOf(p.MaxFailed),
		ResultTTL: duration(p.ResultTTL), MaxResultBytes: valueOf(p.MaxResultBytes),
	}
	if p.Jitter != nil {
		out.Jitter = cmp.Or(*p.Jitter, -1)
	}
	return out
}

// duration converts a number of milliseconds. It returns zero if ms is nil.
func duration(ms *float64) time.Duration {
	const limit = math.MaxInt64 / 2 // converts without overflow
	return time.Duration(min(max(valueOf(ms)*float64(time.Millisecond), -limit), limit))
}

// valueOf returns the value at p, or the zero value if p is nil.
func valueOf[T any](p *T) (v T) {
	if p != nil {
		v = *p
	}
	return v
}
