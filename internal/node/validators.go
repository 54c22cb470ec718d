package node

import (
	"context"
	"log/slog"
	"reflect"
	"slices"
	"sync"

	"github.com/mosaik-go/mosaik/internal/base/panics"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/tickets"
)

// maxLoggedWarnings bounds the warnings that a node remembers in order to log each of them only once.
const maxLoggedWarnings = 1024

// validatorWarnings is the service that reports the warnings of the ticket validators in use on a node.
type validatorWarnings struct {
	log      *slog.Logger
	reporter panics.Reporter

	mu     sync.Mutex
	uses   map[*[]tickets.Warner]struct{}
	logged map[string]bool
}

func startValidatorWarnings(n *Node) (*validatorWarnings, error) {
	return &validatorWarnings{log: n.Logger, uses: make(map[*[]tickets.Warner]struct{}), logged: make(map[string]bool)}, nil
}

// UseValidators logs the warnings of the validators (see [tickets.Warner]) and adds them to the node's status until
// release is called. release is idempotent.
func (n *Node) UseValidators(validators []tickets.Validator) (release func()) {
	var warners []tickets.Warner
	for _, v := range validators {
		if w, ok := v.(tickets.Warner); ok {
			warners = append(warners, w)
		}
	}
	if len(warners) == 0 {
		return func() {}
	}
	s, err := Attach(n, "validator warnings", startValidatorWarnings)
	if err != nil { // the node is closed
		return func() {}
	}
	for _, warning := range s.add(&warners, s.warningsOf(warners)) {
		n.Logger.Warn("ticket validation needs attention", "reason", warning)
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.uses, &warners)
	}
}

// add records a use of validators and returns the warnings that have not been logged yet.
func (v *validatorWarnings) add(use *[]tickets.Warner, warnings []string) []string {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.uses[use] = struct{}{}
	if len(v.logged) >= maxLoggedWarnings {
		clear(v.logged)
	}
	warnings = slices.DeleteFunc(warnings, func(w string) bool { return v.logged[w] })
	for _, w := range warnings {
		v.logged[w] = true
	}
	return warnings
}

// guard calls a method of a validator, and logs its panic.
func (v *validatorWarnings) guard(call func()) {
	if p := panics.Isolate(call); p != nil {
		v.reporter.Report(v.log, "a ticket validator panicked", p)
	}
}

// warningsOf returns the distinct warnings of the validators, sorted.
func (v *validatorWarnings) warningsOf(warners []tickets.Warner) (all []string) {
	for _, w := range warners {
		v.guard(func() { all = append(all, w.Warnings()...) })
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// warners returns the validators in use.
func (v *validatorWarnings) warners() (all []tickets.Warner) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for use := range v.uses {
		all = append(all, *use...)
	}
	return all
}

// RenewalRejecter returns a validator in use that accepts this node's previous ticket but not its next ticket, and the
// reason. known is an earlier result or nil, and need not accept the previous ticket anymore. It consults only the validators
// that implement [tickets.Warner].
func (n *Node) RenewalRejecter(ctx context.Context, known tickets.Validator, previous, next tickets.Ticket) (tickets.Validator, error) {
	s, err := Attach(n, "validator warnings", startValidatorWarnings)
	if err != nil { // the node is closed
		return nil, nil
	}
	check := func(v tickets.Validator, t tickets.Ticket) (rejection error) {
		s.guard(func() {
			if v.Class() == t.Class {
				_, rejection = v.Validate(ctx, t.Data, n.Disc.Me().Subject())
			}
		})
		return rejection
	}
	for _, w := range s.warners() {
		v := w.(tickets.Validator)
		rejection := check(v, next)
		same := reflect.ValueOf(v).Comparable() && v == known
		if rejection != nil && (same || check(v, previous) == nil) {
			return v, rejection
		}
	}
	return nil, nil
}

// Describe implements [Service].
func (v *validatorWarnings) Describe(out *status.Node) {
	for _, warning := range v.warningsOf(v.warners()) {
		reason.AddNote(out, status.CodeValidatorWarning, warning)
	}
}

// Close implements [Service].
func (*validatorWarnings) Close(context.Context) error { return nil }

// Kill implements [Service].
func (*validatorWarnings) Kill() {}
