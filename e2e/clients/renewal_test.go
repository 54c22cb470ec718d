package clients

import (
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/tickets/jwt"
	"github.com/mosaik-go/mosaik/web"
)

// A token ends after its successor was written. The call in progress runs once and returns its result, and the stream has
// no gap. Each of the client's two URLs balances the subscriptions over two servers.
func TestTimelyRenewal(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for a revocation")
	eachClient(t, func(t *testing.T, c client) {
		net, cmd := testnet.Loopback(t, 1).Node(0), c.command(t, "", "renewal")
		save := func(name, text string) error { return os.WriteFile(filepath.Join(cmd.Dir, name), []byte(text), 0o600) }
		key, err := jwt.GenerateKey("EdDSA")
		check(t, err)
		public, err := key.Public()
		check(t, err)
		signer, err := jwt.NewIssuer(key)
		check(t, err)
		first, err := web.IssueToken(signer, time.Hour, []string{"admin:*"})
		check(t, err)
		second, err := web.IssueToken(signer, time.Hour, []string{"admin:*"})
		check(t, errors.Join(err, save("token", first), save("revoked", "")))
		validator, err := jwt.NewBearerValidator(jwt.Keys(public), jwt.RevokedFile(filepath.Join(cmd.Dir, "revoked")))
		check(t, err)
		claims, _, err := validator.Validate(t.Context(), first)
		check(t, err)

		repeated := map[string]chan struct{}{"/api/follow": make(chan struct{}, 1), "/api/functions/renew": make(chan struct{}, 1)}
		notes := must[*streams.Producer[int]](t)(streams.Produce[int](net, streams.Named("notes")))
		var runs atomic.Int64
		must[*functions.Handler](t)(functions.Serve(net, "renew", func(ctx context.Context, _ int) (int64, error) {
			run, err := runs.Add(1), errors.Join(notes.When().Subscribed(ctx), save("token", second), save("revoked", claims.ID+"\n"))
			for _, request := range repeated {
				chans.Wait(ctx, request)
			}
			return run, errors.Join(err, notes.Send(ctx, 1))
		}))
		must[*functions.Handler](t)(functions.ServeStream(net, "count", func(_ context.Context, _ int, yield func(int) error) error {
			return errors.Join(yield(0), yield(1))
		}))
		var urls []string
		for range 2 {
			servers := []http.Handler{web.Handler(net, web.ScopedTokens(validator)), web.Handler(net, web.ScopedTokens(validator))}
			var resumptions atomic.Int64
			urls = append(urls, serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				server := servers[0]
				if r.Header.Get("Authorization") != "Bearer "+first {
					r.Header.Set("Authorization", "Bearer "+second) // The script also makes up tokens.
					chans.Signal(repeated[r.URL.Path])
					if r.URL.Path == "/api/follow" {
						server = servers[resumptions.Add(1)%2]
					}
				}
				server.ServeHTTP(w, r)
			})))
		}
		cmd.Env = append(cmd.Env, "MOSAIK_WEB_URL="+strings.Join(urls, ","))
		proctest.Start(t, cmd).Finish()
	})
}
