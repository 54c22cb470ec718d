// Package grouphealth tells collections whether and how quickly a member of a group can serve calls.
//
// O is groups.Option in all functions, and P is the unexported type that it modifies, so package groups exports nothing for them.
package grouphealth

import (
	"context"
	"time"
)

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

// DelayOf returns the current delay of the calls on a *groups.Group.
func DelayOf[O ~func(P) error, P interface{ Delay(group any) Delay }](group any) Delay {
	var options P
	return options.Delay(group)
}

// IsFull reports whether the member of a *groups.Group lacks the disk space or the memory for commands that add data.
func IsFull[O ~func(P) error, P interface{ IsFull(group any) bool }](group any) bool {
	var options P
	return options.IsFull(group)
}

// QuorumSilence returns the time since the member of a *groups.Group was last in contact with the leader and a quorum, in both
// directions. known is false if there was no such contact, or if the member is offline or does not vote. Each call renews the
// contact in the background, at a cost that all groups of the node share.
func QuorumSilence[O ~func(P) error, P interface {
	QuorumSilence(group any) (time.Duration, bool)
}](group any) (_ time.Duration, known bool) {
	var options P
	return options.QuorumSilence(group)
}

// AwaitChange waits until the fields Online and Lagging in the status of a *groups.Group differ from the arguments. It returns
// the same errors as the methods of groups.When.
func AwaitChange[O ~func(P) error, P interface {
	AwaitChange(ctx context.Context, group any, online, lagging bool) error
}](ctx context.Context, group any, online, lagging bool) error {
	var options P
	return options.AwaitChange(ctx, group, online, lagging)
}
