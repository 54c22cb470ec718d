package web

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/bridge"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

// Option configures a handler.
type Option func(*options) error

type options struct {
	prefix         string // starts and ends with a slash
	static         staticTokens
	validator      *jwt.BearerValidator // nil if scoped tokens are not accepted
	rateLimit      *int                 // nil for the default
	readOnly       bool
	localUsers     bool // set by AllowLocalUsers
	statusOnly     bool
	authorize      func(*http.Request) error
	origins        []string
	crossOrigin    *http.CrossOriginProtection
	collections    map[collectionKey][]collections.Option // set by Collection
	allCollections []collections.Option                   // set by AllCollections
	runtime        bool                                   // set by RuntimeCollections
	backups        bool
	runtimeAccess  []collections.Option

	requireRevocations bool
}

// Handler returns an HTTP handler that serves the dashboard and the API of a network. Create it once and reuse it,
// because its requests share collection handles. It uses the node's replica of a collection if there is one, and
// otherwise sends each request to a member. It records the events of the network from the moment it is created, for which
// it polls the status of other nodes at a low rate. Once the network is closing, the handler responds with 503.
//
// If an option is invalid, Handler logs the error to the node's logger and returns a handler that responds to every
// request with 500 and that error.
func Handler(net *mosaik.Network, opts ...Option) http.Handler {
	s := newServer(net)
	for i, opt := range opts {
		err := fmt.Errorf("web: option %d is nil", i)
		if opt != nil {
			err = opt(&s.options)
		}
		if err != nil {
			return disabled(net, err)
		}
	}
	if err := s.openMetastore(); err != nil && !errors.Is(err, node.ErrClosed) {
		return disabled(net, err)
	}
	s.metrics = newMetrics(node.Of(net))
	s.configureLimits()
	s.configureAccess()
	if s.start() == nil && !s.options.statusOnly {
		s.logUnusableAccess()
		s.liveWatcher()
	}
	return s
}

// disabled logs an invalid option, and returns the handler that reports it.
func disabled(net *mosaik.Network, err error) http.Handler {
	node.Of(net).Logger.Error("web handler disabled: invalid option", "err", err)
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	})
}

// logUnusableAccess logs the combinations of options with which the handler rejects all clients or all scoped tokens.
func (s *server) logUnusableAccess() {
	log := node.Of(s.net).Logger
	if s.options.authorize != nil {
		return
	}
	if !s.options.usesTokens() && !s.trustsLocalUsers() {
		log.Error("the web handler rejects all clients", "err", errNoTokenConfigured)
	}
	if s.lacksRevocationSource() {
		log.Error("the web handler rejects all scoped tokens", "err", errNoRevocationSource)
	}
}

// Prefix sets the path at which the handler is mounted, such as "/mosaik/". It is not needed behind [http.StripPrefix].
func Prefix(path string) Option {
	return func(o *options) error {
		if !strings.HasPrefix(path, "/") {
			return fmt.Errorf("web: Prefix: %q does not start with a slash", path)
		}
		o.prefix = strings.TrimRight((&url.URL{Path: path}).EscapedPath(), "/") + "/"
		return nil
	}
}

// MinTokenLength is the minimum length of a [Token], in bytes. A random token of this length cannot be guessed.
const MinTokenLength = 16

// Token requires every client to present token, and allows clients on other hosts. Programs send the header
// "Authorization: Bearer TOKEN". A browser opens the page once with "?token=TOKEN" and receives a cookie, and an
// EventSource passes the same parameter. The token grants full access and must have at least [MinTokenLength] bytes. Use
// TLS on untrusted networks; see [TLSConfig].
func Token(token string) Option {
	return func(o *options) error {
		token = input.Setting(token)
		if len(token) < MinTokenLength {
			return fmt.Errorf("web: Token: the token has %d characters, want at least %d", len(token), MinTokenLength)
		}
		o.static = staticTokens{fixed: []*staticToken{newStaticToken(token)}}
		return nil
	}
}

// RequiresToken reports whether clients on the same host need a token by default. That is the case if the network has a
// secret, because the handler would otherwise give the node's access to users who do not know the secret. While the
// secret is optional, those users can join the network anyway, and the result is false.
func RequiresToken(net *mosaik.Network) bool {
	n := node.Of(net)
	return n.Secret != "" && !transport.SecretOptional(n.FormerSecrets)
}

// AllowLocalUsers gives all users of this host full access without a token, even if the network has a secret or the
// handler accepts tokens. A token that a client sends in the Authorization header is still checked and limits its access.
// Do not use the option behind a proxy on the same host, whose clients may count as local.
func AllowLocalUsers() Option {
	return func(o *options) error {
		o.localUsers = true
		return nil
	}
}

// Authorize delegates access control to the application, for example to its login. It takes precedence over [Token],
// [ScopedTokens] and [AllowLocalUsers]. accept is called for each request except those for static assets and CORS
// preflights, and must be safe for concurrent use.
//
// If accept returns nil, the request is allowed from any host. Otherwise the response has the error's message and the
// status 403 or, for a [functions.Error], the status that corresponds to its code.
func Authorize(accept func(*http.Request) error) Option {
	return func(o *options) error {
		if accept == nil {
			return errors.New("web: Authorize: the function is nil")
		}
		o.authorize = accept
		return nil
	}
}

// ReadOnly rejects all requests that can have side effects, including function calls.
func ReadOnly() Option {
	return func(o *options) error {
		o.readOnly = true
		return nil
	}
}

// StatusOnly limits the handler to the path "status", which shows [mosaik.Network.Status] as JSON to the clients that may
// read api/status. The handler then does not poll other nodes.
func StatusOnly() Option {
	return func(o *options) error {
		o.statusOnly = true
		return nil
	}
}

// Origins allows cross-origin (CORS) requests from pages of the given origins, such as "https://shop.example" or
// "http://localhost:3000". These requests must still satisfy [Token] or [Authorize].
func Origins(origins ...string) Option {
	return func(o *options) error {
		for _, origin := range origins {
			origin = strings.ToLower(strings.TrimSuffix(input.Text(origin), "/"))
			// Browsers omit default ports.
			for scheme, port := range map[string]string{"http:": ":80", "https:": ":443"} {
				if strings.HasPrefix(origin, scheme) {
					origin = strings.TrimSuffix(origin, port)
				}
			}
			if strings.ContainsFunc(origin, func(r rune) bool { return r > unicode.MaxASCII }) {
				return fmt.Errorf("web: Origins: %q is not ASCII: use the Punycode form of the name, with xn--", origin)
			}
			if err := o.crossOrigin.AddTrustedOrigin(origin); err != nil {
				return fmt.Errorf("web: Origins: %w", err)
			}
			if !slices.Contains(o.origins, origin) {
				o.origins = append(o.origins, origin)
			}
		}
		return nil
	}
}

// Collection sets the options with which the handler opens a collection, such as its secret. kind is "map", "set",
// "vec", "cell", "once", "queue" or "lock", as in [collections.Status]. With [collections.Voter], the handler's node is
// a voting member and creates the collection if it does not exist.
func Collection(kind, name string, opts ...collections.Option) Option {
	return func(o *options) error {
		name = input.Text(name)
		if name == "" {
			return errors.New("web: Collection: the name is empty")
		}
		if jsoncollection.KindOf(kind) == nil {
			return fmt.Errorf("web: Collection: unknown kind %q", kind)
		}
		if err := bridge.Collections.CheckKind(kind, name, opts); err != nil {
			return fmt.Errorf("web: Collection: %w", err)
		}
		at := collectionKey{kind, name}
		o.collections[at] = append(o.collections[at], opts...)
		return nil
	}
}

// AllCollections sets the options for the collections that have no [Collection] option, such as a secret that all
// collections share.
func AllCollections(opts ...collections.Option) Option {
	return func(o *options) error {
		o.allCollections = append(o.allCollections, opts...)
		return nil
	}
}
