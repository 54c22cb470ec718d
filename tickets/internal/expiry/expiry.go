// Package expiry has what verifiers of attestations need for the validity times of certificates and collateral.
package expiry

import (
	"crypto/x509"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/humanize"
)

const (
	remindBefore = 7 * 24 * time.Hour // the log asks for new collateral from then on
	remindEvery  = 24 * time.Hour
)

// Stamp returns a time as errors show it.
func Stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// Earliest returns when the first certificate expires.
func Earliest(chain []*x509.Certificate) time.Time {
	t := chain[0].NotAfter
	for _, c := range chain[1:] {
		if c.NotAfter.Before(t) {
			t = c.NotAfter
		}
	}
	return t
}

// Check returns an error if collateral is not valid at the time now.
func Check(from, until, now time.Time) error {
	switch {
	case now.Before(from):
		return fmt.Errorf("the collateral is valid from %s on: the clock of this node is wrong", Stamp(from))
	case !now.Before(until):
		return fmt.Errorf("the collateral of this node expired at %s: fetch a new one", Stamp(until))
	}
	return nil
}

// Reminder warns of collateral that expires soon. It is safe for concurrent use.
type Reminder struct {
	Name string // of the technology: "TDX"
	Path string // of the collateral

	last sync.Map // key of a collateral, and when the log last asked for a new one, as time.Time
}

// Remind logs a warning with [slog.Default] if the collateral expires within a week: once a day for each key.
func (r *Reminder) Remind(key, model string, until, now time.Time) {
	if until.Sub(now) > remindBefore {
		return
	}
	last, before := r.last.LoadOrStore(key, now)
	if before && (now.Sub(last.(time.Time)) < remindEvery || !r.last.CompareAndSwap(key, last, now)) {
		return
	}
	slog.Warn("the collateral for "+r.Name+" expires soon, and then all tickets by attestation are rejected: fetch a new one",
		"file", r.Path, "model", model, "expires", Stamp(until), "left", humanize.Duration(until.Sub(now)))
}
