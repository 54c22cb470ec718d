// Package jsoncollection opens collections whose Go types are not known at compile time, with keys and values as JSON.
// The HTTP API and the mosaik command are built on it.
//
// Its tests are in cmd/mosaik and e2e/command.
package jsoncollection

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
)

// QueueEntry is an entry of a queue with a JSON priority, key and value.
type QueueEntry = collections.Entry[collections.JSON, collections.JSON, collections.JSON]

// Handle has the methods that the replicas of all kinds share.
type Handle interface {
	When() *collections.When
	Status() collections.Status
	Strong(context.Context) error
	Version() collections.Version
	Close() error
}

// Opener opens a replica by name. The handle is nil if it returns an error.
type Opener func(net *mosaik.Network, name string, opts ...collections.Option) (Handle, error)

// openerOf converts the constructor of a collection to an [Opener].
func openerOf[H Handle](open func(*mosaik.Network, string, ...collections.Option) (H, error)) Opener {
	return func(net *mosaik.Network, name string, opts ...collections.Option) (Handle, error) {
		h, err := open(net, name, opts...)
		if err != nil {
			return nil, err // not h, which would be a non-nil interface
		}
		return h, nil
	}
}

// TypeDescription strips the codec name from a type in [collections.Status]: for "postcard/1 string" it returns
// "string".
func TypeDescription(typ string) string {
	_, description, _ := strings.Cut(typ, " ")
	return description
}

// CanonicalKey returns the exact JSON that a collection with the key type keys uses for a key, or an error if the key has
// another type. If keys is empty, it returns the key unchanged.
func CanonicalKey(keys string, key collections.JSON) (collections.JSON, error) {
	if keys == "" {
		return key, nil
	}
	name, description, _ := strings.Cut(keys, " ")
	types, err := codec.JSON(name, description)
	if err != nil {
		return "", err
	}
	text := json.RawMessage(key)
	encoded, err := types.Append(nil, &text)
	if err == nil {
		err = types.Decode(encoded, &text)
	}
	return collections.JSON(text), jsonvalue.InKey(err)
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
