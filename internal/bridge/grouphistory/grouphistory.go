// Package grouphistory lets collections control how the histories of their groups begin and merge.
package grouphistory

// Rules controls the histories of one member; see bridge.Groups.WithHistoryRules. The zero value imposes no rule. The
// functions must not block.
type Rules struct {
	// MayMerge postpones merges of histories while it returns false on the leader of either history.
	MayMerge func() bool
	// Deleted makes the members of a deleted history discard it instead of merging it. It receives the name of a
	// history as in the status of a group.
	Deleted func(history string) bool
	// Exists declares that the group has a history on disk. A new member then waits for that history instead of
	// bootstrapping another, also after a restart without this rule.
	Exists bool
	// Created declares that the group has just been created, so that its bootstrap waits for no silent seed.
	Created bool
}
