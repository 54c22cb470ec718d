// Package groupaccess describes who may use a group. It lets the clients of a collection apply the rules of its group
// without joining it, and without public functions in package groups that would reveal secrets. It also holds the other
// options and interfaces of groups that are not public.
package groupaccess

import (
	"context"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/tickets"
)

// Access holds the id of a group and the settings that decide which peers are accepted.
type Access struct {
	Group id.ID
	// Secrets holds the values that peers prove knowledge of. The second is zero except during a rotation.
	Secrets    [2]id.ID
	Validators []tickets.Validator
	// Patience is the timeout for finding a leader.
	Patience time.Duration
}

// Of returns the access for a key, the signature of a state machine and options. K is groups.Key and O is groups.Option. P is the
// unexported type that an Option modifies, so package groups exports nothing for this function.
func Of[K any, O ~func(P) error, P interface {
	Access(K, id.ID, []O) (Access, error)
}](key K, signature id.ID, opts []O) (Access, error) {
	var options P
	return options.Access(key, signature, opts)
}

// OfCollection returns the access of a collection's group. O is collections.Option, and P is the type that it modifies.
func OfCollection[O ~func(P) error, P interface {
	GroupAccess(kind, name string, opts []O) (Access, error)
}](kind, name string, opts []O) (Access, error) {
	var options P
	return options.GroupAccess(kind, name, opts)
}

// Denials returns the peers of a *groups.Group that reject this node's ticket, with their reasons. O and P are as for [Of].
func Denials[O ~func(P) error, P interface {
	Denials(group any) map[id.PeerID]string
}](group any) map[id.PeerID]string {
	var options P
	return options.Denials(group)
}

// WithMergeGuard returns an option that postpones merges of histories while mayMerge returns false on the leader of either
// history. mayMerge must not block. O and P are as for [Of].
func WithMergeGuard[O ~func(P) error, P interface{ SetMergeGuard(func() bool) }](mayMerge func() bool) O {
	return func(options P) error {
		options.SetMergeGuard(mayMerge)
		return nil
	}
}

// WithDeletedHistories returns an option that makes the members of a deleted history discard it instead of merging it. deleted
// receives the name of a history as in the status of a group, and must not block. O and P are as for [Of].
func WithDeletedHistories[O ~func(P) error, P interface{ SetDeletedHistories(func(string) bool) }](deleted func(string) bool) O {
	return func(options P) error {
		options.SetDeletedHistories(deleted)
		return nil
	}
}

// WithExistingHistory returns an option that declares that the group has a history on disk. A new member then waits for that
// history instead of bootstrapping another, also after a restart without the option. O and P are as for [Of].
func WithExistingHistory[O ~func(P) error, P interface{ SetExists() }]() O {
	return func(options P) error {
		options.SetExists()
		return nil
	}
}

// WithNewHistory returns an option that declares that the group has just been created, so that its bootstrap waits for no
// silent seed. O and P are as for [Of].
func WithNewHistory[O ~func(P) error, P interface{ SetNew() }]() O {
	return func(options P) error {
		options.SetNew()
		return nil
	}
}

// Delay describes how the network and the disks delay the calls that need a quorum.
type Delay struct {
	// RoundTrip is the estimated network time of a small call, or zero if it is unknown.
	RoundTrip time.Duration
	// Sync is the estimated time that a command waits for disks. It is zero on fast disks, and at most 5 s. A command may take
	// three times as long.
	Sync time.Duration
	// QuorumSync is the part of Sync that a command would also wait on any other member.
	QuorumSync time.Duration
	// Transferring reports that calls may be waiting for a slow link, on which the group's data advances.
	Transferring bool
}

// DelayOf returns the current delay of the calls on a *groups.Group. O and P are as for [Of].
func DelayOf[O ~func(P) error, P interface{ Delay(group any) Delay }](group any) Delay {
	var options P
	return options.Delay(group)
}

// QuorumSilence returns the time since the member of a *groups.Group was last in contact with the leader and a quorum, in both
// directions. known is false if there was no such contact, or if the member is offline or does not vote. Each call renews the
// contact in the background, at a cost that all groups of the node share. O and P are as for [Of].
func QuorumSilence[O ~func(P) error, P interface {
	QuorumSilence(group any) (time.Duration, bool)
}](group any) (_ time.Duration, known bool) {
	var options P
	return options.QuorumSilence(group)
}

// AwaitChange waits until the fields Online and Lagging in the status of a *groups.Group differ from the arguments. It returns
// the same errors as the methods of groups.When. O and P are as for [Of].
func AwaitChange[O ~func(P) error, P interface {
	AwaitChange(ctx context.Context, group any, online, lagging bool) error
}](ctx context.Context, group any, online, lagging bool) error {
	var options P
	return options.AwaitChange(ctx, group, online, lagging)
}

// Accepts reports whether two handles on one node may share a replica: they must have the same validators, and a secret
// in common.
func (a *Access) Accepts(other *Access) bool {
	shared := func(secret id.ID) bool { return !secret.IsZero() && slices.Contains(other.Secrets[:], secret) }
	sameSignature := func(a, b tickets.Validator) bool { return a.Signature() == b.Signature() }
	return slices.ContainsFunc(a.Secrets[:], shared) && slices.EqualFunc(a.Validators, other.Validators, sameSignature)
}
