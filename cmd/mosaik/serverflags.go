package main

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/httpserver"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/tokentext"
	"github.com/mosaik-go/mosaik/tickets/jwt"
	"github.com/mosaik-go/mosaik/web"
)

// webTokenEnv is the environment variable that holds the static access token.
const webTokenEnv = "MOSAIK_WEB_TOKEN"

// maxWebTokenBytes limits the size of the token file.
const maxWebTokenBytes = 4 << 10

// serverFlags holds the flags of the HTTP server, which "mosaik node" and "mosaik web" share.
type serverFlags struct {
	httpserver.Config
	tokenFile                               string
	tokenKeys, tokenAudience, revokedTokens string
	origins                                 []string
	allowLocalUsers                         bool
	readOnly, requireRevocations            bool
	rateLimit                               int
}

// serverFlagNames lists the flags that need --http.
var serverFlagNames = []string{"tls-cert", "tls-key", "token-file", "token-keys", "token-audience", "revoked-tokens", "require-revocations", "allow-local-users", "origin", "read-only", "rate-limit"}

// add registers the flags. address and usage are the default and the help text of --http.
func (f *serverFlags) add(cmd *cobra.Command, address, usage string) {
	flags := cmd.Flags()
	flags.StringVar(&f.Address, "http", address, usage)
	flags.StringVar(&f.CertFile, "tls-cert", "", "PEM `file` with the certificate chain for HTTPS; it is reloaded when it changes")
	flags.StringVar(&f.KeyFile, "tls-key", "", "PEM `file` with the private key of the certificate; it is reloaded when it changes")
	flags.StringVar(&f.tokenFile, "token-file", "", "`file` with a static token that grants full access and has at least 16 characters, or with several of at least 32 random characters, one per line; it is reloaded when it changes (default $"+webTokenEnv+")")
	flags.StringVar(&f.tokenKeys, "token-keys", "", "`file` with the public keys that verify scoped tokens, from \"mosaik token keygen\"; it is reloaded when it changes")
	flags.StringVar(&f.tokenAudience, "token-audience", "", "accept only scoped tokens that were issued for the audience with this `name`")
	flags.StringVar(&f.revokedTokens, "revoked-tokens", "", "`file` with the ids of revoked tokens, one per line, in addition to the ids from \"mosaik token revoke\"; it is reloaded when it changes")
	flags.BoolVar(&f.requireRevocations, "require-revocations", false, "respond to scoped tokens and /ready with 503 until the server has read the revocations from a quorum of the \"mosaik node\" processes, even with --revoked-tokens")
	flags.BoolVar(&f.allowLocalUsers, "allow-local-users", false, "give all users of this host full access without a token, even if the network has a secret; do not use it behind a proxy on this host")
	flags.StringArrayVar(&f.origins, "origin", nil, "`origin` of a web site whose pages may use the API, such as https://shop.example; may be repeated")
	flags.BoolVar(&f.readOnly, "read-only", false, "reject all HTTP requests that may modify state")
	flags.IntVar(&f.rateLimit, "rate-limit", web.DefaultRateLimit, "maximum `number` of requests per second for each token; 0 removes the limit")
}

// options returns the options of the handler, except for the static token.
func (f *serverFlags) options(cmd *cobra.Command) ([]web.Option, error) {
	for _, o := range f.origins {
		if err := http.NewCrossOriginProtection().AddTrustedOrigin(o); err != nil {
			return nil, fmt.Errorf("--origin: %w", err)
		}
	}
	if f.rateLimit < 0 {
		return nil, fmt.Errorf("--rate-limit: %d is negative", f.rateLimit)
	}
	opts := []web.Option{web.Origins(f.origins...), web.RateLimit(f.rateLimit)}
	if f.readOnly {
		opts = append(opts, web.ReadOnly())
	}
	if f.allowLocalUsers {
		opts = append(opts, web.AllowLocalUsers())
	}
	if f.tokenKeys == "" {
		if f.tokenAudience != "" || f.revokedTokens != "" {
			return nil, errors.New("--token-audience and --revoked-tokens require --token-keys")
		}
		if f.requireRevocations {
			return nil, errors.New("--require-revocations requires --token-keys")
		}
		return opts, nil
	}
	conditions := []jwt.Option{jwt.KeyFile(f.tokenKeys)}
	if f.requireRevocations {
		opts = append(opts, web.RequireRevocations())
	} else if cmd.Flags().Changed("require-revocations") {
		conditions = append(conditions, jwt.Revoked(noRevocations{}))
	}
	if f.tokenAudience != "" {
		conditions = append(conditions, jwt.Audience(f.tokenAudience))
	}
	if f.revokedTokens != "" {
		conditions = append(conditions, jwt.RevokedFile(f.revokedTokens))
	}
	validator, err := jwt.NewBearerValidator(conditions...)
	if err != nil {
		return nil, errors.New(strings.NewReplacer("jwt: KeyFile", "--token-keys", "jwt: RevokedFile", "--revoked-tokens").Replace(err.Error()))
	}
	return append(opts, web.ScopedTokens(validator)), nil
}

// noRevocations is an empty [jwt.List]. With it, --require-revocations=false has the effect of an empty --revoked-tokens file.
type noRevocations struct{}

// Has implements jwt.List.
func (noRevocations) Has(string) bool { return false }

// Version implements jwt.List.
func (noRevocations) Version() int { return 0 }

// staticTokens returns the tokens from --token-file or the environment, or nil if there are none.
func (f *serverFlags) staticTokens() ([]string, error) {
	if f.tokenFile == "" {
		value, set := os.LookupEnv(webTokenEnv)
		token := input.Setting(value)
		switch {
		case !set:
			return nil, nil
		case token == "": // typically the output of a command that has failed
			return nil, fmt.Errorf("$%s is set but empty; set it to the token, or unset it", webTokenEnv)
		case len(token) < web.MinTokenLength:
			return nil, fmt.Errorf("$%s: the token has %d characters, want at least %d", webTokenEnv, len(token), web.MinTokenLength)
		case strings.ContainsAny(token, "\r\n"): // no client could send it
			return nil, fmt.Errorf("$%s has several lines; pass a file of tokens with --token-file", webTokenEnv)
		}
		return []string{token}, nil
	}
	text, err := input.ReadFile(f.tokenFile, maxWebTokenBytes)
	if err != nil {
		return nil, fmt.Errorf("--token-file: %w", err)
	}
	tokens, err := tokentext.Tokens(text, web.MinTokenLength)
	if err != nil {
		return nil, fmt.Errorf("--token-file: %w", err)
	}
	return tokens, nil
}

// staticTokenOption returns the option for a result of staticTokens. Only a regular file is reloaded, because a pipe can be
// read only once. On macOS, that also applies to an inherited file descriptor.
func (f *serverFlags) staticTokenOption(log *slog.Logger, tokens []string) web.Option {
	inherited := f.tokenFile == "/dev/stdin" || strings.HasPrefix(f.tokenFile, "/dev/fd/")
	if info, err := os.Stat(f.tokenFile); err == nil && info.Mode().IsRegular() && !inherited {
		return web.TokenFile(f.tokenFile)
	}
	if len(tokens) > 1 {
		log.Warn("only the first token is valid, because the token file is a pipe or a file descriptor", "tokens", len(tokens))
	}
	return web.Token(tokens[0])
}
