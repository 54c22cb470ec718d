package grouphealth

import "errors"

// SkipReleased is a context key. With a value other than nil, a query fails instead of waiting while the member has no state to
// read, because it is replaying its store or has released the state to make room for a snapshot.
type SkipReleased struct{}

// SkipReplay is a context key. With a value other than nil, a weak query does not wait for the replay after a restart, and reads the
// state as far as it is replayed.
type SkipReplay struct{}

// ErrReleased is the error of a query with SkipReleased, and of a snapshot while the state is released.
var ErrReleased = errors.New("groups: this member has released its state to make room for a snapshot")
