package web

import (
	"context"
	"net/url"
	"slices"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/scope"
	"github.com/mosaik-go/mosaik/internal/bridge"
)

// A server whose own ticket is rejected learns of no writes and revocations that require the ticket, so it sends the
// affected clients to other servers.

// ticketedCollections returns the collections whose [Collection] option requires a ticket. The result is empty if the
// ticket is not meant for specific collections.
func (o *options) ticketedCollections() map[collectionKey]bool {
	requiresTicket := func(opts []collections.Option) bool {
		access, err := bridge.Collections.Access(mapKind.Name, metastore.MapName, opts) // Any kind and name will do.
		return err != nil || len(access.Validators) > 0
	}
	if requiresTicket(o.allCollections) {
		return nil
	}
	ticketed := make(map[collectionKey]bool)
	for key, opts := range o.collections {
		if requiresTicket(opts) {
			ticketed[key] = true
		}
	}
	return ticketed
}

// ticketGate decides which requests fail while the server's ticket is rejected. The zero value fails none.
type ticketGate struct {
	meta     *metastore.Store
	ticketed map[collectionKey]bool // see options.ticketedCollections
}

// admitted returns a context that is canceled when the server's ticket is rejected.
func (g *ticketGate) admitted() context.Context {
	if g.meta == nil {
		return context.Background()
	}
	return g.meta.Admitted()
}

// check returns an error if a request depends on the server's ticket, and that ticket is rejected.
func (g *ticketGate) check(r *route, path pathValues, u *url.URL) error {
	if g.admitted().Err() == nil {
		return nil
	}
	return context.Cause(g.lifetime(r, path, u))
}

// lifetime returns a context that is canceled when a request must fail because of the server's ticket.
func (g *ticketGate) lifetime(r *route, path pathValues, u *url.URL) context.Context {
	switch {
	case g.meta == nil || r.isDiagnostic(u):
		return context.Background()
	case len(g.ticketed) == 0 || g.needsTicket(r, path, u):
		return g.meta.Admitted()
	default:
		return g.meta.MapAccessible()
	}
}

// isDiagnostic reports whether a request reads the status, which shows why a ticket is rejected, or is the liveness
// check api/about.
func (r *route) isDiagnostic(u *url.URL) bool {
	if r.path == followPath {
		return slices.Equal(u.Query()["of"], []string{"status"})
	}
	return r.resource == "status" || r.resource == "about"
}

// needsTicket reports whether a request uses a collection that requires a ticket, or the shared state of the storage
// nodes.
func (g *ticketGate) needsTicket(r *route, path pathValues, u *url.URL) bool {
	switch r.resource {
	case "backup", "collections", "tokens":
		return true
	case "follow":
		return slices.ContainsFunc(u.Query()["of"], func(subscription string) bool {
			parts, err := splitSubscription(subscription)
			return err == nil && len(parts) > 1 && g.isTicketed(parts[0], parts[1])
		})
	default:
		return g.isTicketed(r.resource, path["name"])
	}
}

// isTicketed reports whether api/RESOURCE/NAME is in g.ticketed.
func (g *ticketGate) isTicketed(resource, name string) bool {
	kind, _ := scope.Kind(resource)
	return g.ticketed[collectionKey{kind, input.Text(name)}]
}

// whileAdmitted returns a child of ctx that is canceled when the call starts to fail [ticketGate.check].
func (c *call) whileAdmitted(ctx context.Context) (context.Context, context.CancelFunc) {
	return withLifetime(ctx, c.ticketGate.lifetime(c.route, c.pathParams, c.http.URL))
}
