package web

import (
	"net/http"
	"slices"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/internal/metastore"
	"github.com/mosaik-go/mosaik/internal/scope"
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

// mayWrite reports whether the client of an admitted request may write to any resource.
func (s *server) mayWrite(r *http.Request) bool {
	return !s.options.readOnly && scopesOf(r).AllowsAny(scope.Write)
}

// checkScope returns an error if the request is outside the scope of its token. A route that addresses no single
// resource needs access to all resources, unless it filters its response or is in unscopedResources.
func (c *call) checkScope() error {
	access := scope.Read
	if c.route.writes() {
		access = scope.Write
	}
	kind, isResource := scope.Kind(c.route.resource)
	switch name, named := c.pathParams["name"]; {
	case isResource && named:
		return c.checkResource(access, kind, name)
	case isResource && access == scope.Read, slices.Contains(unscopedResources, c.route.resource):
		return nil
	default:
		return c.requireAll(access)
	}
}

// unscopedResources lists the paths below api/ whose routes need no scope, or check it themselves.
var unscopedResources = []string{"about", "openapi.json", "follow", "collections", "tokens"}

// checkSubscription returns an error if the token may not subscribe to the path with the given unescaped segments.
func (c *call) checkSubscription(segments []string) error {
	if kind, ok := scope.Kind(segments[0]); ok && len(segments) > 1 {
		return c.checkResource(scope.Read, kind, segments[1])
	}
	return c.requireAll(scope.Read)
}

// checkResource returns an error unless the token grants access to a resource, and the API exposes it.
func (c *call) checkResource(access scope.Access, kind, name string) error {
	if err := c.require(access, kind, name); err != nil {
		return err
	}
	return c.checkDefinition(kind, name)
}

// require returns an error unless the token grants access to a resource. The error does not depend on whether the
// resource exists.
func (c *call) require(access scope.Access, kind, name string) error {
	if name = input.Text(name); !scopesOf(c.http).Allows(access, kind, name) {
		return errorf(functions.PermissionDenied, "the token lacks the scope %.120q", access.String()+":"+kind+"/"+name)
	}
	return nil
}

// requireAll returns an error unless the token grants access to all resources.
func (c *call) requireAll(access scope.Access) error {
	if !scopesOf(c.http).AllowsAll(access) {
		return errorf(functions.PermissionDenied, "the token lacks the scope %q", access.String()+":*")
	}
	return nil
}

// visible removes deleted collections, and the names that the token may not read, from a list of resources of one kind.
func (c *call) visible(kind string, names []string) []string {
	scopes := scopesOf(c.http)
	return slices.DeleteFunc(names, func(name string) bool {
		return !scopes.Allows(scope.Read, kind, name) || c.isHidden(metastore.Key{Kind: kind, Name: name})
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
