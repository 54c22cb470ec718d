package web

import (
	"context"
	"slices"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/scope"
	"github.com/mosaik-go/mosaik/internal/bridge/groupaccess"
)

// A server whose own ticket is rejected learns of no writes and revocations that require the ticket, so it sends the
// affected clients to other servers.

// ticketedCollections returns the collections whose [Collection] option requires a ticket. The result is empty if the
// ticket is not meant for specific collections.
func (o *options) ticketedCollections() map[collectionKey]bool {
	requiresTicket := func(opts []collections.Option) bool {
		access, err := groupaccess.OfCollection(mapKind.Name, metastore.MapName, opts) // Any kind and name will do.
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

// admitted returns a context that is canceled when the server's ticket is rejected.
func (s *server) admitted() context.Context {
	if s.meta == nil {
		return context.Background()
	}
	return s.meta.Admitted()
}

// ticketLifetime returns a context that is canceled when the call must fail because of the server's ticket.
func (c *call) ticketLifetime() context.Context {
	switch {
	case c.meta == nil || c.isDiagnostic():
		return context.Background()
	case len(c.ticketed) == 0 || c.needsTicket():
		return c.meta.Admitted()
	default:
		return c.meta.MapAccessible()
	}
}

// isDiagnostic reports whether the call reads the status, which shows why a ticket is rejected, or is the liveness check
// api/about.
func (c *call) isDiagnostic() bool {
	if c.route.path == followPath {
		return slices.Equal(c.http.URL.Query()["of"], []string{"status"})
	}
	return c.route.resource == "status" || c.route.resource == "about"
}

// needsTicket reports whether the call uses a collection that requires a ticket, or the shared state of the storage nodes.
func (c *call) needsTicket() bool {
	switch c.route.resource {
	case "backup", "collections", "tokens":
		return true
	case "follow":
		return slices.ContainsFunc(c.http.URL.Query()["of"], func(path string) bool {
			parts, err := splitSubscription(path)
			return err == nil && len(parts) > 1 && c.isTicketed(parts[0], parts[1])
		})
	default:
		return c.isTicketed(c.route.resource, c.pathParams["name"])
	}
}

// isTicketed reports whether api/RESOURCE/NAME is in s.ticketed.
func (s *server) isTicketed(resource, name string) bool {
	kind, _ := scope.Kind(resource)
	return s.ticketed[collectionKey{kind, input.Text(name)}]
}

// checkTicket returns an error if the call depends on the server's ticket, and that ticket is rejected.
func (c *call) checkTicket() error {
	if c.admitted().Err() == nil {
		return nil
	}
	return context.Cause(c.ticketLifetime())
}

// whileAdmitted returns a child of ctx that is canceled when checkTicket starts to fail.
func (c *call) whileAdmitted(ctx context.Context) (context.Context, context.CancelFunc) {
	return withLifetime(ctx, c.ticketLifetime())
}
