// Package expiry checks the validity periods of certificates and collateral for attestation verifiers.
//
// Its tests are in the packages that import it.
package expiry

import (
	"crypto/x509"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/humanize"
)

const (
	remindBefore   = 7 * 24 * time.Hour // how long before the expiry the warnings start
	remindInterval = 24 * time.Hour
)

// Format formats a time for error messages.
func Format(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// Earliest returns the earliest expiry time in a certificate chain, which must not be empty.
func Earliest(chain []*x509.Certificate) time.Time {
	t := chain[0].NotAfter
	for _, c := range chain[1:] {
		if c.NotAfter.Before(t) {
			t = c.NotAfter
		}
	}
	return t
}

// Check returns an error if now is outside the validity period of collateral.
func Check(from, until, now time.Time) error {
	switch {
	case now.Before(from):
		return fmt.Errorf("the collateral is not valid before %s: the local clock is wrong", Format(from))
	case !now.Before(until):
		return fmt.Errorf("this node's collateral expired at %s: fetch new collateral", Format(until))
	}
	return nil
}

// Reminder logs warnings about collateral that expires soon. It is safe for concurrent use.
type Reminder struct {
	Name string // Name is the technology, such as "TDX".
	Path string // Path is the collateral's file or directory.

	last sync.Map // maps a collateral key to the time.Time of its last warning
}

// Remind logs a warning with [slog.Default] if the collateral expires within a week. It logs at most once a day per
// key.
func (r *Reminder) Remind(key, model string, until, now time.Time) {
	if until.Sub(now) > remindBefore {
		return
	}
	last, loaded := r.last.LoadOrStore(key, now)
	if loaded && (now.Sub(last.(time.Time)) < remindInterval || !r.last.CompareAndSwap(key, last, now)) {
		return
	}
	slog.Warn("the collateral for "+r.Name+" expires soon; fetch new collateral, or attestation tickets will be rejected",
		"file", r.Path, "model", model, "expires", Format(until), "left", humanize.Duration(until.Sub(now)))
}
