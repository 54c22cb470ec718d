// Package grouphistory lets collections control how the histories of their groups begin and merge.
//
// O is groups.Option in all functions, and P is the unexported type that it modifies, so package groups exports nothing for them.
package grouphistory

// WithMergeGuard returns an option that postpones merges of histories while mayMerge returns false on the leader of either
// history. mayMerge must not block.
func WithMergeGuard[O ~func(P) error, P interface{ SetMergeGuard(func() bool) }](mayMerge func() bool) O {
	return func(options P) error {
		options.SetMergeGuard(mayMerge)
		return nil
	}
}

// WithDeletedHistories returns an option that makes the members of a deleted history discard it instead of merging it. deleted
// receives the name of a history as in the status of a group, and must not block.
func WithDeletedHistories[O ~func(P) error, P interface{ SetDeletedHistories(func(string) bool) }](deleted func(string) bool) O {
	return func(options P) error {
		options.SetDeletedHistories(deleted)
		return nil
	}
}

// WithExistingHistory returns an option that declares that the group has a history on disk. A new member then waits for that
// history instead of bootstrapping another, also after a restart without the option.
func WithExistingHistory[O ~func(P) error, P interface{ SetExists() }]() O {
	return func(options P) error {
		options.SetExists()
		return nil
	}
}

// WithNewHistory returns an option that declares that the group has just been created, so that its bootstrap waits for no
// silent seed.
func WithNewHistory[O ~func(P) error, P interface{ SetNew() }]() O {
	return func(options P) error {
		options.SetNew()
		return nil
	}
}
