package attest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/tickets"
)

// maxClockSkew is how far a peer's clock may be ahead of the local clock.
const maxClockSkew = 30 * time.Second

// validator implements tickets.Validator. It is immutable, except for the reloaded profile files.
type validator struct {
	*policy
	verifier  Verifier
	signature id.ID
}

var (
	_ tickets.Validator = (*validator)(nil)
	_ tickets.Reviser   = (*validator)(nil)
)

// Require returns a validator that accepts peers that attest to running an expected program. Either [Profiles] or
// [Accept] must specify the programs. A ticket is accepted if
//
//   - the verifier accepts its evidence, and the evidence is bound to this ticket,
//   - the measurements match one of the profiles,
//   - it is bound to this peer and this network,
//   - it has not expired, and was issued at most 30 s in the future, and
//   - it meets the conditions of all other options.
//
// The error for a rejected ticket names the component that differs, or the condition that failed.
//
// The validator is a [tickets.Reviser]: peers are disconnected within a second after their profile is deleted.
func Require(v Verifier, opts ...Policy) (tickets.Validator, error) {
	if v == nil {
		return nil, errors.New("attest: require: the verifier is nil")
	}
	p := new(policy)
	for _, o := range opts {
		o(p)
	}
	if err := p.load(); err != nil {
		return nil, err
	}
	return &validator{p, v, p.signature(v)}, nil
}

// Class implements tickets.Validator.
func (v *validator) Class() id.ID { return class }

// Signature implements tickets.Validator.
func (v *validator) Signature() id.ID { return v.signature }

// Revision implements tickets.Reviser.
func (v *validator) Revision() (revision uint64) {
	if r, ok := v.verifier.(tickets.Reviser); ok {
		revision = r.Revision()
	}
	if v.files != nil {
		const prime = 1099511628211 // 64-bit FNV prime
		revision = revision*prime + v.files.Revision(time.Now())
	}
	return revision
}

// Validate implements tickets.Validator.
func (v *validator) Validate(_ context.Context, data []byte, peer tickets.Subject) (e tickets.Expiration, err error) {
	now := time.Now()
	p, err := unmarshal(data)
	if err != nil {
		return e, err
	}
	c, err := v.verifier.Verify(p.Evidence, p.Report(), now)
	if err != nil {
		return e, err
	}
	if err := v.matchProfiles(p.Evidence.Kind, &c, now); err != nil {
		return e, err
	}
	if len(v.machines) > 0 && !slices.Contains(v.machines, strings.ToLower(c.Machine)) {
		return e, fmt.Errorf("the host %s is not on the list of accepted hosts", c.Machine)
	}
	if p.Peer != peer.Peer {
		return e, fmt.Errorf("the ticket is bound to another peer: %s, want %s", p.Peer.Short(), peer.Peer.Short())
	}
	if p.Network != peer.Network {
		return e, fmt.Errorf("the ticket is bound to another network: %s, want %s", p.Network.Short(), peer.Network.Short())
	}
	if err := v.checkTimes(&p, now); err != nil {
		return e, err
	}
	e = tickets.Expiration{At: p.Expires}.Earlier(tickets.Expiration{At: c.Until})
	if v.maxAge > 0 {
		e = e.Earlier(tickets.Expiration{At: p.Issued.Add(v.maxAge + 1)}) // MaxAge is inclusive.
	}
	return e, nil
}

// matchProfiles returns nil if the claims match any profile. Otherwise the error describes the closest profile.
func (v *validator) matchProfiles(kind string, c *Claims, now time.Time) error {
	var files profileSet
	var loadErr error
	if v.files != nil {
		files, loadErr = v.files.Load(now)
	}
	all := slices.Concat(v.accepted, files.profiles)
	closest, mostEqual := errors.New("no profile"), -2
	for i := range all {
		equal, err := all[i].compare(kind, c)
		if err == nil {
			return nil
		}
		if equal >= mostEqual {
			closest, mostEqual = fmt.Errorf("the program is not %s: %w", all[i].Name, err), equal
		}
	}
	if len(all) > 1 {
		closest = fmt.Errorf("%w; no other profile matches either", closest)
	}
	if note := files.unsignedNote(); note != "" {
		closest = fmt.Errorf("%w%s", closest, note)
	}
	if loadErr != nil {
		closest = fmt.Errorf("%w; new profiles could not be read: %w", closest, loadErr)
	}
	return closest
}

// checkTimes checks the issue time, the lifetime and the expiry of the ticket.
func (v *validator) checkTimes(p *Proof, now time.Time) error {
	stamp := func(t time.Time) string { return t.UTC().Format(time.RFC3339) }
	age, life := now.Sub(p.Issued), p.Expires.Sub(p.Issued)
	switch {
	case age < -maxClockSkew:
		return &tickets.NotYetError{At: p.Issued.Add(-maxClockSkew),
			Err: fmt.Errorf("the ticket was issued at %s, in %s: the peer's clock or the local clock is wrong", stamp(p.Issued), humanize.Duration(-age))}
	case v.maxAge > 0 && age > v.maxAge:
		return fmt.Errorf("the ticket was issued %s ago, want at most %s", humanize.Duration(age), humanize.Duration(v.maxAge))
	case !v.notBefore.IsZero() && p.Issued.Before(v.notBefore):
		return fmt.Errorf("the ticket was issued at %s, want %s or later", stamp(p.Issued), stamp(v.notBefore))
	case v.maxLifetime > 0 && life > v.maxLifetime:
		return fmt.Errorf("the ticket is valid for %s, want at most %s", humanize.Duration(life), humanize.Duration(v.maxLifetime))
	case !now.Before(p.Expires):
		return fmt.Errorf("the ticket expired at %s, %s ago", stamp(p.Expires), humanize.Duration(now.Sub(p.Expires)))
	}
	return nil
}
