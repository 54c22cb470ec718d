package member

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/base/sizelimit"
)

// earlyClaim is the claim of a client that waits for a job. A push on the same proxy proposes it together with its own command,
// so that the job is claimed without a second commit. A push on another member gets here through a handoff. The claim has a key
// or a slot, so its client can repeat it.
type earlyClaim struct {
	command replica.Command
	// interrupt ends the client's wait for an offer.
	interrupt context.CancelFunc
	// begunAt is when a push has included the claim.
	begunAt time.Time
	// done is closed when the push has returned. result is nil if the push has failed.
	done   chan struct{}
	result *exchange.Reply
}

// earlyClaims holds the early claims of a proxy. The zero value is empty. It is safe for concurrent use.
type earlyClaims struct {
	mu sync.Mutex
	// next is the claim of the client that is first in the queue for offers. It may be nil.
	next     *earlyClaim
	inFlight []*earlyClaim
}

// register makes the next push include a claim.
func (s *earlyClaims) register(claim *earlyClaim) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.next = claim
}

// isRegistered reports whether the next push would include a claim.
func (s *earlyClaims) isRegistered() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.next != nil
}

// withdraw reverses register, and reports whether a push has included the claim instead.
func (s *earlyClaims) withdraw(claim *earlyClaim) (included bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next == claim {
		s.next = nil
	}
	return claim.done != nil
}

// revoke keeps later pushes from including the registered claim if it has an identity, which may be nil. It reports whether
// a push is already proposing a claim with that identity.
func (s *earlyClaims) revoke(identity *replica.Identity) (inFlight bool) {
	matches := func(claim *earlyClaim) bool {
		o := claim.command.Identity
		return identity != nil && o.ID == identity.ID && o.Sequence == identity.Sequence
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next != nil && matches(s.next) {
		s.next = nil
	}
	return slices.ContainsFunc(s.inFlight, matches)
}

// begin returns the registered claim, or nil. The caller must propose the claim and call finish.
func (s *earlyClaims) begin() *earlyClaim {
	s.mu.Lock()
	defer s.mu.Unlock()
	claim := s.next
	if claim != nil {
		s.next = nil
		s.inFlight = append(s.inFlight, claim)
		claim.begunAt, claim.done = time.Now(), make(chan struct{})
		claim.interrupt()
	}
	return claim
}

func (s *earlyClaims) finish(claim *earlyClaim) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inFlight = slices.DeleteFunc(s.inFlight, func(other *earlyClaim) bool { return other == claim })
	close(claim.done)
}

// mayIncludeClaim reports whether a command only adds one ready job, and leaves room for a claim in its call.
func mayIncludeClaim(cmd *replica.Command) bool {
	checksOnlyKey := len(cmd.If) == 1 && cmd.If[0].Value == nil // as for a unique job, or for a value with protobuf messages
	if len(cmd.Do) != 1 || (len(cmd.If) > 0 && !checksOnlyKey) {
		return false
	}
	op := &cmd.Do[0]
	return (op.Act == replica.Push || (op.Act == replica.Enqueue && op.TTL == 0)) && op.Size()+len(op.Key) <= maxEarlyPushBytes
}

// maxEarlyPushBytes limits a push that includes a claim, so that both fit into one ordinary log entry.
const maxEarlyPushBytes = sizelimit.Batch / 2
