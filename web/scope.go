package web

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/scope"
)

// fullAccess is the scope of a client that was admitted without a scoped token.
var fullAccess, _ = scope.ParseSet([]string{"admin:*"})

// scopesOf returns the scopes of an admitted request.
func scopesOf(r *http.Request) scope.Set {
	if t, ok := r.Context().Value(tokenKey{}).(*scopedToken); ok {
		return t.scopes
	}
	return fullAccess
}

// tokenIDOf returns the id of the scoped token of an admitted request, or "" if it has none.
func tokenIDOf(r *http.Request) string {
	if t, ok := r.Context().Value(tokenKey{}).(*scopedToken); ok {
		return t.id
	}
	return ""
}

// mayWrite reports whether the client of an admitted request may write to any resource.
func (s *server) mayWrite(r *http.Request) bool {
	return !s.options.readOnly && !scopesOf(r).ReadOnly()
}

// allowedBy sets the access of each route, and returns the routes.
func allowedBy(access scope.Access, routes []*route) []*route {
	for _, r := range routes {
		r.access = access
	}
	return routes
}

// checkScope returns an error if the request is outside the scope of its token, or if the API does not expose its
// resource.
func (c *call) checkScope() error {
	if err := c.route.checkAccess(scopesOf(c.http), c.pathParams); err != nil {
		return err
	}
	kind, isResource := scope.Kind(c.route.resource)
	if name, named := c.pathParams["name"]; isResource && named {
		return c.checkDefinition(kind, name)
	}
	return nil
}

// checkAccess returns an error unless the scopes allow a request to r. A route that addresses no single resource needs
// access to all resources, unless it filters its response or is in unscopedResources.
func (r *route) checkAccess(scopes scope.Set, pathParams pathValues) error {
	access := scope.Read
	if r.writes() {
		access = scope.Write
	}
	kind, isResource := scope.Kind(r.resource)
	switch name, named := pathParams["name"]; {
	case isResource && named && scopes.Allows(access, kind, input.Text(name)):
		return nil
	case isResource && named:
		return requireAccess(scopes, cmp.Or(r.access, access), kind, name)
	case isResource && access == scope.Read, slices.Contains(unscopedResources, r.resource):
		return nil
	default:
		return requireAccessToAll(scopes, access)
	}
}

// unscopedResources lists the paths below api/ whose routes need no scope, or check it themselves.
var unscopedResources = []string{"about", "openapi.json", "follow", "backup", "collections", "tokens"}

// checkSubscription returns an error if the token may not subscribe to the path with the given unescaped segments.
func (c *call) checkSubscription(segments []string) error {
	kind, isResource := scope.Kind(segments[0])
	if !isResource || len(segments) == 1 {
		return requireAccessToAll(scopesOf(c.http), scope.Read)
	}
	if err := requireAccess(scopesOf(c.http), scope.Read, kind, segments[1]); err != nil {
		return err
	}
	return c.checkDefinition(kind, segments[1])
}

// requireAccess returns an error unless the scopes grant access to a resource. The error does not depend on whether the
// resource exists.
func requireAccess(scopes scope.Set, access scope.Access, kind, name string) error {
	name = input.Text(name)
	if !scopes.Allows(access, kind, name) {
		return missingScope(access.String() + ":" + kind + "/" + name)
	}
	return nil
}

// requireAccessToAll returns an error unless the scopes grant access to all resources.
func requireAccessToAll(scopes scope.Set, access scope.Access) error {
	if !scopes.AllowsAll(access) {
		return missingScope(access.String() + ":*")
	}
	return nil
}

// missingScope returns the error for a request that needs the given scope.
func missingScope(needed string) error {
	p := errorf(functions.PermissionDenied, "the token lacks the scope %.120q", needed)
	p.bearerError = "insufficient_scope"
	return p
}

// visible removes deleted collections, and the names outside the token's scopes, from a list of resources of one kind.
func (c *call) visible(kind string, names []string) []string {
	scopes := scopesOf(c.http)
	return slices.DeleteFunc(names, func(name string) bool {
		return !scopes.Covers(kind, name) || c.isHidden(metastore.Key{Kind: kind, Name: name})
	})
}

// redact returns p without the names of other resources, unless the client may read all resources.
func redact(r *http.Request, p *problem) *problem {
	if p.redacted == "" || scopesOf(r).AllowsAll(scope.Read) {
		return p
	}
	short := *p
	short.Message = p.redacted
	return &short
}
