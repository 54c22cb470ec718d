package web

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/scope"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

// RuntimeCollections connects the handler to the "mosaik node" processes of the network. Clients can then create,
// configure, list and delete collections on those nodes, and revoke [ScopedTokens] for all servers. The handler rejects
// the tokens that were revoked in this way or with "mosaik token revoke".
//
// access holds the collection secret and the ticket validators of those nodes, if they have any. With other options,
// the handler does not see their collections and revocations. While the validators reject the ticket of the handler's
// node, the handler serves only the dashboard and the status, and responds to other requests with 503. If only
// collections with a [Collection] option need the ticket, and the handler cannot miss a revocation, it keeps serving
// functions, streams and the other collections.
func RuntimeCollections(access ...collections.Option) Option {
	return func(o *options) error {
		o.runtime, o.runtimeAccess = true, access
		return nil
	}
}

// RequireRevocations states that the network has "mosaik node" processes. The handler then responds to scoped tokens with
// 503 until it has read the revocations from a quorum of them, even if the validator has revocations of its own, and
// [Ready] fails during that time. The option needs [ScopedTokens] and [RuntimeCollections], and applies to all handlers of
// the node that have the same access options.
func RequireRevocations() Option {
	return func(o *options) error {
		o.requireRevocations = true
		return nil
	}
}

// needsNodeRevocations reports whether the handler must read the revocations of the storage nodes before it accepts a
// scoped token. A timeout cannot show that a network has none, so only another source of revocations replaces them.
func (o *options) needsNodeRevocations() bool {
	return o.validator != nil && (o.requireRevocations || !o.validator.HasRevocations())
}

// openMetastore sets s.meta if the handler has the option RuntimeCollections.
func (s *server) openMetastore() (err error) {
	if s.options.requireRevocations && (!s.options.runtime || s.options.validator == nil) {
		return errors.New("web: RequireRevocations needs the options ScopedTokens and RuntimeCollections")
	}
	if !s.options.runtime {
		return nil
	}
	s.meta, err = metastore.Open(s.net, metastore.Options{Access: s.options.runtimeAccess})
	if err != nil {
		return fmt.Errorf("web: RuntimeCollections: %w", err)
	}
	if s.options.requireRevocations {
		s.meta.RequireMap()
	} else if s.options.needsNodeRevocations() {
		s.meta.RequireRevocations()
	}
	s.ticketGate = ticketGate{s.meta, s.options.ticketedCollections()}
	s.routes = append(s.routes, indexRoutes(runtimeRoutes())...)
	return nil
}

const (
	// changeTimeout is the default timeout of a request that changes the shared state of the nodes.
	changeTimeout = 30 * time.Second
	// definitionTimeout limits how long a request waits for the shared state before it uses a collection or a token.
	definitionTimeout = 2 * time.Second
)

type (
	// collectionList is the response to GET api/collections.
	collectionList struct {
		Collections []metastore.Definition `json:"collections"`
	}
	// deletion is the response to the deletion of a collection.
	deletion struct {
		OK bool `json:"ok"` // the collection existed
	}
	// revocation is the request to revoke a token, and its response.
	revocation struct {
		Token string `json:"token,omitempty"`
		ID    string `json:"id,omitempty"`
	}
)

func runtimeRoutes() []*route {
	const path = "api/collections/{kind}/{name}"
	params := []param{timeoutParam}
	return []*route{
		{method: "GET", path: "api/collections", summary: "List the collections that the storage nodes replicate", serve: listDefinitions, response: collectionList{}, params: params},
		{method: "GET", path: path, summary: "Show the settings of a collection", serve: getDefinition, response: metastore.Definition{}, params: params},
		{method: "PUT", path: path, summary: "Create a collection; succeeds if it exists with the given settings", serve: changeDefinition((*metastore.Store).Create),
			request: metastore.Config{}, response: metastore.Definition{}, params: params, timeout: changeTimeout, changesMeta: true, repeatable: true},
		{method: "PATCH", path: path, summary: "Change the given settings of a collection", serve: changeDefinition((*metastore.Store).Configure),
			request: metastore.Config{}, response: metastore.Definition{}, params: params, timeout: changeTimeout, changesMeta: true, repeatable: true},
		{method: "DELETE", path: path, summary: "Delete a collection and its data", serve: deleteDefinition, response: deletion{}, params: params, timeout: changeTimeout, changesMeta: true, repeatable: true},
		{method: "POST", path: "api/tokens/revoke", summary: "Revoke a scoped token at all servers, given the token or its id", serve: revokeToken,
			request: revocation{}, response: revocation{}, params: params, timeout: changeTimeout, changesMeta: true, repeatable: true},
	}
}

func listDefinitions(ctx context.Context, c *call) (response, error) {
	all, err := c.meta.List(ctx)
	if err != nil && !errors.Is(err, metastore.ErrNoStorageNodes) {
		return response{}, metastoreProblem(err)
	}
	scopes := scopesOf(c.http)
	all = slices.DeleteFunc(append([]metastore.Definition{}, all...), func(d metastore.Definition) bool { return !scopes.Allows(scope.Read, d.Kind, d.Name) })
	return response{value: collectionList{all}}, nil
}

// definitionKey returns the collection in the path, if the scopes grant the access.
func (v pathValues) definitionKey(scopes scope.Set, access scope.Access) (metastore.Key, error) {
	key, err := metastore.ParseKey(v["kind"], v["name"])
	if err != nil {
		return key, metastoreProblem(err)
	}
	return key, requireAccess(scopes, access, key.Kind, key.Name)
}

func getDefinition(ctx context.Context, c *call) (response, error) {
	key, err := c.pathParams.definitionKey(scopesOf(c.http), scope.Read)
	if err != nil {
		return response{}, err
	}
	d, err := c.meta.Get(ctx, key)
	return response{value: d}, metastoreProblem(err)
}

// changeDefinition returns the handler of a request whose body is a configuration.
func changeDefinition(change func(*metastore.Store, context.Context, metastore.Key, metastore.Config) (metastore.Definition, error)) func(context.Context, *call) (response, error) {
	return func(ctx context.Context, c *call) (response, error) {
		key, err := c.pathParams.definitionKey(scopesOf(c.http), scope.Admin)
		var config metastore.Config
		if err == nil {
			err = c.body.decodeSettings(&config)
		}
		if err != nil {
			return response{}, err
		}
		d, err := change(c.meta, ctx, key, config)
		return response{value: d}, metastoreProblem(err)
	}
}

func deleteDefinition(ctx context.Context, c *call) (response, error) {
	key, err := c.pathParams.definitionKey(scopesOf(c.http), scope.Admin)
	if err != nil {
		return response{}, err
	}
	existed, err := c.meta.Delete(ctx, key)
	return response{value: deletion{existed}}, metastoreProblem(err)
}

func revokeToken(ctx context.Context, c *call) (response, error) {
	var req revocation
	if err := errors.Join(requireAccessToAll(scopesOf(c.http), scope.Admin), c.body.decodeSettings(&req)); err != nil {
		return response{}, toProblem(err)
	}
	token := jwt.Token{ID: input.Setting(req.ID)}
	if (req.Token == "") == (req.ID == "") {
		return response{}, invalidf("", `the body must be either {"token":"TOKEN"} or {"id":"ID"}`)
	}
	if req.Token != "" {
		ticket, err := jwt.ParseTicket([]byte(req.Token))
		if err != nil {
			return response{}, invalidf("token", "%v", err)
		}
		token, _ = jwt.Read(ticket) // ParseTicket has read it
	}
	if err := metastore.CheckTokenID(token.ID); err != nil {
		return response{}, invalidf("id", "%v", err)
	}
	return response{value: revocation{ID: token.ID}}, metastoreProblem(c.meta.Revoke(ctx, token.ID, token.Expires))
}

// checkUniqueFields returns an error if a valid JSON object repeats a field. Package json keeps only the last value, which
// would drop the conditions or writes in the others.
func checkUniqueFields(object []byte) error {
	in := json.NewDecoder(bytes.NewReader(object))
	_, _ = in.Token() // the opening brace
	var seen []string
	for in.More() {
		token, _ := in.Token()
		name, _ := token.(string)
		if slices.ContainsFunc(seen, func(s string) bool { return strings.EqualFold(s, name) }) {
			return invalidf(name, "the field %s is repeated", name)
		}
		seen = append(seen, name)
		_ = in.Decode(&struct{}{}) // It skips a value of any type.
	}
	return nil
}

// metastoreProblem converts an error of package metastore. It returns nil for nil.
func metastoreProblem(err error) error {
	if err == nil {
		return nil
	}
	p := errorf(functions.Unavailable, "%v", err)
	switch {
	case errors.Is(err, metastore.ErrInvalid):
		p.Code = codeName(functions.InvalidArgument)
	case errors.Is(err, metastore.ErrNotFound):
		p.Code = codeName(functions.NotFound)
	case errors.Is(err, metastore.ErrExists):
		p.Code = codeName(functions.AlreadyExists)
	case errors.Is(err, metastore.ErrFlagged), errors.Is(err, metastore.ErrTooMany):
		p.Code = codeName(functions.FailedPrecondition)
	case errors.Is(err, groups.ErrOutcomeUnknown):
		p.Effect = effectUnknown
	}
	return p
}

// checkDefinition returns an error if a collection has been deleted at run time, or is the shared state itself. kind may
// be any kind of resource.
func (c *call) checkDefinition(kind, name string) error {
	key := metastore.Key{Kind: kind, Name: input.Text(name)}
	if !c.isHidden(key) {
		return nil
	}
	if c.meta != nil && key.Name != metastore.MapName { // Another server may just have created it again.
		ctx, cancel := context.WithTimeout(c.http.Context(), definitionTimeout+c.allowance())
		defer cancel()
		if err := c.meta.Sync(ctx); err != nil || !c.isHidden(key) {
			return metastoreProblem(err)
		}
	}
	return errorf(functions.NotFound, "the %v does not exist", key)
}

// isHidden reports whether the API treats a collection as missing, although nodes may have it open.
func (s *server) isHidden(key metastore.Key) bool {
	if key.Name == metastore.MapName && key.Kind == mapKind.Name {
		return true
	}
	if s.meta == nil {
		return false
	}
	_, deleted := s.meta.Lookup(key)
	return deleted
}

// isRuntime reports whether a collection has been created at run time.
func (s *server) isRuntime(key collectionKey) bool {
	if s.meta == nil {
		return false
	}
	exists, _ := s.meta.Lookup(metastore.Key{Kind: key.kind, Name: key.name})
	return exists
}

// optionsFor returns the options with which the handler opens a collection.
func (s *server) optionsFor(key collectionKey) []collections.Option {
	if own, ok := s.options.collections[key]; ok {
		return slices.Clip(own)
	}
	if s.isRuntime(key) {
		return slices.Clip(s.options.runtimeAccess)
	}
	return slices.Clip(s.options.allCollections)
}

// dropDeleted closes the cached handles of deleted collections, until the server closes. A collection that is created
// again may have other types.
func (s *server) dropDeleted() {
	for {
		changed := s.meta.Changed()
		s.handles.drop(func(key collectionKey) bool { return s.isHidden(metastore.Key{Kind: key.kind, Name: key.name}) })
		if !chans.Wait(s.baseCtx, changed) {
			return
		}
	}
}

var (
	errRevocationsUnknown = errors.New(`this server cannot check whether tokens are revoked, because it has not reached a quorum of the "mosaik node" processes; ` +
		`start them with the same collection secret and ticket settings or, if the network has none, give the server a file of revoked tokens with --revoked-tokens or jwt.RevokedFile`)
	errNoRevocationSource = errors.New(`this server cannot check whether tokens are revoked; add web.RuntimeCollections if the network has "mosaik node" processes, ` +
		`and otherwise give the validator jwt.RevokedFile or jwt.Revoked`)
)

// lacksRevocationSource reports whether the handler accepts scoped tokens, but can never learn which are revoked.
func (s *server) lacksRevocationSource() bool {
	return s.meta == nil && s.options.needsNodeRevocations()
}

// checkRevocation returns an error if a token is revoked, or if the server does not know the revocations yet.
func (s *server) checkRevocation(ctx context.Context, tokenID string) error {
	if s.lacksRevocationSource() {
		return errorf(functions.Unavailable, "%v", errNoRevocationSource)
	}
	if s.meta == nil {
		return nil
	}
	if !s.meta.Settled() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, discoveryTimeout+definitionTimeout/2+s.allowance())
		defer cancel()
	}
	switch revoked, err := s.meta.Revoked(ctx, tokenID); {
	case err != nil:
		return errorf(functions.Unavailable, "%v", errRevocationsUnknown)
	case revoked:
		return invalidToken(errors.New("the token is revoked"))
	}
	return nil
}
