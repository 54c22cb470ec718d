package routing

import (
	"errors"

	"github.com/mosaik-go/mosaik/groups"
)

// Reasons why a client has no usable member. Package collections documents them.
var (
	ErrNoMember     = errors.New("no member is reachable")
	ErrAccessDenied = errors.New("access is denied")

	errNoQuorum = errors.New("the collection is offline")
)

// Offline returns an error that reports an offline collection. It matches groups.ErrOffline, and has only the text of cause.
func Offline(cause error) error { return &routeError{kind: errNoQuorum, detail: cause.Error()} }

// routeError describes why a client has no usable member.
type routeError struct {
	kind   error
	detail string
	// transient makes the error match groups.ErrOffline, so that workers keep waiting. ErrNoMember and errNoQuorum are
	// always transient.
	transient bool
}

func (e *routeError) Error() string { return e.kind.Error() + ": " + e.detail }

func (e *routeError) Unwrap() []error {
	if e.transient || e.kind == ErrNoMember || e.kind == errNoQuorum {
		return []error{e.kind, groups.ErrOffline}
	}
	return []error{e.kind, groups.ErrNotApplied}
}

// Problem returns why a view is offline.
func (ro *Router) Problem(v *View) error {
	if v.problem != nil {
		return v.problem
	}
	catalog, own := ro.Node.Disc.Catalog(), ro.Access.Group
	for p := range catalog.All() {
		for _, group := range p.Groups() {
			unusable := group != own || p.ID() == ro.Node.ID() // the client would use an acceptable local replica
			if unusable && p.NameOf(group) == ro.GroupName {
				detail := ro.Node.Disc.Describe(p.ID()) + " has opened the name with another secret or other ticket validators"
				return &routeError{kind: ErrAccessDenied, detail: detail, transient: true}
			}
		}
	}
	if catalog.Len() == 0 {
		return &routeError{kind: ErrNoMember, detail: "this node has found no other node"}
	}
	return &routeError{kind: ErrNoMember, detail: "no node of the network has the collection open"}
}
