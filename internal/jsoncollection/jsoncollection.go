// Package jsoncollection opens collections whose Go types are not known at compile time, with keys and values as JSON.
// The HTTP API and the mosaik command are built on it.
package jsoncollection

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/humanize"
)

// The collection types with JSON keys, values and priorities.
type (
	Map        = collections.Map[collections.JSON, collections.JSON]
	Set        = collections.Set[collections.JSON]
	Vec        = collections.Vec[collections.JSON]
	Cell       = collections.Cell[collections.JSON]
	Once       = collections.Once[collections.JSON]
	Queue      = collections.PriorityQueue[collections.JSON, collections.JSON, collections.JSON]
	QueueEntry = collections.Entry[collections.JSON, collections.JSON, collections.JSON]
)

// Handle has the methods that all kinds of collections share.
type Handle interface {
	When() *collections.When
	Status() collections.Status
	Strong(context.Context) error
	Version() collections.Version
	Resume() collections.Version
	Close() error
}

// Opener opens a collection by name. The handle is nil if it returns an error.
type Opener func(net *mosaik.Network, name string, opts ...collections.Option) (Handle, error)

// Openers of JSON handles. OpenMap returns a *[Map], OpenSet a *[Set], and so on. These handles do not declare types.
var (
	OpenMap   = OpenerOf(collections.NewMap[collections.JSON, collections.JSON])
	OpenSet   = OpenerOf(collections.NewSet[collections.JSON])
	OpenVec   = OpenerOf(collections.NewVec[collections.JSON])
	OpenCell  = OpenerOf(collections.NewCell[collections.JSON])
	OpenOnce  = OpenerOf(collections.NewOnce[collections.JSON])
	OpenQueue = OpenerOf(collections.NewPriorityQueue[collections.JSON, collections.JSON, collections.JSON])
)

// OpenerOf converts the constructor of a collection to an [Opener].
func OpenerOf[H Handle](open func(*mosaik.Network, string, ...collections.Option) (H, error)) Opener {
	return func(net *mosaik.Network, name string, opts ...collections.Option) (Handle, error) {
		h, err := open(net, name, opts...)
		if err != nil {
			return nil, err // not h, which would be a non-nil interface
		}
		return h, nil
	}
}

// Typed returns an opener whose handle declares the types of a collection that has none: values of type V, string keys
// and int priorities. kind is named as in [collections.Status]. Typed panics if the kind has no types, like a lock.
func Typed[V any](kind string) Opener {
	switch kind {
	case "map":
		return OpenerOf(collections.NewMap[string, V])
	case "set":
		return OpenerOf(collections.NewSet[string])
	case "vec":
		return OpenerOf(collections.NewVec[V])
	case "cell":
		return OpenerOf(collections.NewCell[V])
	case "once":
		return OpenerOf(collections.NewOnce[V])
	case "queue":
		return OpenerOf(collections.NewPriorityQueue[int, string, V])
	default:
		panic(fmt.Sprintf("jsoncollection: kind %q has no types", kind))
	}
}

const typesPollInterval = 20 * time.Millisecond

// AwaitTypes waits until a member has declared the types of the collection. It returns false if the timeout elapses or
// ctx is done first. With a zero timeout it checks once.
func AwaitTypes(ctx context.Context, h Handle, timeout time.Duration) bool {
	for deadline := time.Now().Add(timeout); h.Status().Values == nil; {
		if !time.Now().Before(deadline) {
			return false
		}
		select {
		case <-time.After(typesPollInterval):
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// TypeDescription strips the codec name from a type in [collections.Status]: for "postcard/1 string" it returns
// "string".
func TypeDescription(typ string) string {
	_, description, _ := strings.Cut(typ, " ")
	return description
}

// MaxListedNames is the number of names that [ListNames] spells out.
const MaxListedNames = 10

// ListNames formats names for an error message, such as `"a", "b" and 3 more`.
func ListNames(names []string) string {
	quoted := make([]string, min(len(names), MaxListedNames))
	for i := range quoted {
		quoted[i] = fmt.Sprintf("%q", names[i])
	}
	list := strings.Join(quoted, ", ")
	if more := len(names) - len(quoted); more > 0 {
		list += " and " + humanize.Number(more) + " more"
	}
	return list
}
