package member

import (
	"testing"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// Once a repetition has reported that there is no job, no push may claim one for the abandoned attempt.
func TestRevokeEarlyClaim(t *testing.T) {
	own, other := &replica.Identity{ID: replica.RecordID{1}}, &replica.Identity{ID: replica.RecordID{2}}
	var s earlyClaims
	claim := &earlyClaim{command: replica.Command{Identity: own}, interrupt: func() {}}
	s.register(claim)
	if s.revoke(own) || s.begin() != nil {
		t.Fatal("a revoked claim is in flight")
	}
	s.register(claim)
	if s.revoke(other) || s.revoke(nil) || s.begin() != claim {
		t.Fatal("another request has revoked the claim")
	}
	if !s.revoke(own) {
		t.Fatal("the claim is not reported as in flight")
	}
	s.finish(claim)
	if s.revoke(own) {
		t.Fatal("a finished claim is reported as in flight")
	}
}
