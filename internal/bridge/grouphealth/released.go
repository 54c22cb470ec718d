package grouphealth

import "errors"

// SkipReleased is a context key. With a value other than nil, a query fails instead of waiting while the member has no state to
// read, for example because it has released it to make room for a snapshot.
type SkipReleased struct{}

// ErrReleased is the error of such a query, and of a snapshot at that time.
var ErrReleased = errors.New("groups: this member has released its state to make room for a snapshot")
