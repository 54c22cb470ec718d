package collections

import (
	"context"
	"fmt"
	"math/rand/v2"

	"github.com/mosaik-go/mosaik/collections/internal/claiming"
)

// proxy is the backend that executes the requests of all clients with the same types. It borrows the group and the lifetime of
// a member. It knows only the digest of the types, so it cannot encode, decode or declare anything.
type proxy struct{ member }

func newProxy(owner *member, digest uint64) *proxy {
	p := &proxy{member{replicaView: owner.replicaView, service: owner.service, offers: claiming.NewOffers()}}
	p.collection = &collection{
		backend: p, name: owner.name, kind: owner.kind, types: new(types), instance: owner.instance, tracer: owner.tracer,
		lifetime: owner.lifetime, tasks: owner.tasks,
	}
	p.types.current.Store(&codecs{digest: digest})
	p.declared.Store(true) // the client declares its types
	p.turns.handle = rand.Uint64()
	return p
}

// errTypesUnknown is returned by a proxy where another handle would declare its types.
var errTypesUnknown = fmt.Errorf("%w: the client must declare its types", ErrNotApplied)

// declare implements backend. The client declares its types before it repeats the command.
func (p *proxy) declare(context.Context) error {
	p.declared.Store(true)
	return errTypesUnknown
}

// prepareWrite implements backend. It fails if the schema has turned out to lack the types.
func (p *proxy) prepareWrite(ctx context.Context) error {
	if p.declared.Load() {
		return nil
	}
	return p.declare(ctx)
}
