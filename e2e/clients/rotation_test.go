//go:build unix

package clients

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

// manualCommands defines shell functions for the commands of the manual's tickets.md, http-access.md and python-team.md.
const manualCommands = `
tickets() {
	for n in 0 1 2 go; do
		mosaik ticket issue $1 $(mosaik ticket id $n/node.key) --audience shop --for $2 >$n/node.jwt
	done
}
token() { mosaik token issue $1 --scope 'admin:*' --audience shop --for $2; }
certificate() {
	req="openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc"
	$req -days 3650 -subj /CN=$1 -addext keyUsage=critical,keyCertSign -keyout $1.key -out $1.pem
	cat $1.pem >>ca.pem
	$req -days 365 -subj /CN=shop -CA $1.pem -CAkey $1.key -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1 -keyout key.pem -out cert.pem
}
`

const (
	oldSecret = "5f0c1d7e9a3b48c6a2e4f8071b9d3c5e"
	newSecret = "c83a6e1f04d79b25e6f1a0c4d8b27395"
)

// An operator replaces every kind of credential while programs in Go, Python and JavaScript use three nodes. No call
// fails, and no item, job or lease is lost.
func TestRotateAllCredentials(t *testing.T) {
	tier.Need(t, tier.Long, "it waits for expiries and two rolling restarts")
	r := newRotation(t)
	program, stopProgram := r.startProgram("go", collections.WithSecret(oldSecret))
	r.startScripts()

	r.step("revocation of a token")
	r.sh(`cp scoped.token old.token; token api.key 20s >scoped.token; cp scoped.token short.token`)
	if status := r.status("POST", r.urls[0]+"/api/tokens/revoke", "static.token", `{"token":"`+r.read("old.token")+`"}`); status != http.StatusOK {
		t.Fatalf("the revocation got the status %d", status)
	}
	r.awaitToken("old.token", http.StatusUnauthorized)
	// The scripts keep the short token until it expires. One of them may be reading the file now, so it must never be empty.
	r.sh(`token api.key 1h >long.token; mv long.token scoped.token`)

	r.step("renewal of tokens and tickets, and a new ticket key")
	r.sh(`mosaik ticket keygen new.key; cat new.key.pub >>ops.key.pub; tickets ops.key 20s`)
	r.awaitTickets(program, 2)
	r.sh(`tickets new.key 1h`)
	r.awaitTickets(program, 1) // The last ticket of the old key has expired.
	r.sh(`cp new.key.pub ops.key.pub`)
	r.awaitToken("short.token", http.StatusUnauthorized)

	r.step("certificate and certificate authority")
	r.sh(`certificate second-ca`)
	r.authority = "second-ca.pem"
	r.awaitToken("scoped.token", http.StatusOK)

	r.step("token key")
	r.sh(`mosaik token keygen next.key; cat next.key.pub >>api.key.pub; token next.key 1h >next.token`)
	r.awaitToken("next.token", http.StatusOK)
	r.sh(`cp scoped.token old.token; mv next.token scoped.token; cp next.key.pub api.key.pub`)
	r.awaitToken("old.token", http.StatusUnauthorized)

	r.step("static token")
	r.sh(`openssl rand -hex 16 >new.token; (echo; cat new.token) >>token`)
	r.awaitToken("new.token", http.StatusOK)
	r.sh(`cp static.token old.token; cp new.token static.token; cp new.token token`)
	r.awaitToken("old.token", http.StatusUnauthorized)

	r.step("restarts") // A server loses its buffered stream items when it stops, so the scripts now accept gaps.
	t.Setenv("MOSAIK_SECRET", newSecret)
	t.Setenv("MOSAIK_COLLECTION_SECRET", newSecret)
	t.Setenv("MOSAIK_COLLECTION_FIRST_SECRET", oldSecret)
	for i, step := range []struct {
		former string
		secret collections.Option
	}{{oldSecret, collections.WithChangingSecret(oldSecret, newSecret)}, {"", collections.WithSecret(newSecret)}} {
		t.Setenv("MOSAIK_FORMER_SECRET", step.former)
		t.Setenv("MOSAIK_COLLECTION_FORMER_SECRET", step.former)
		for n := range r.nodes {
			r.nodes[n].Signal(syscall.SIGTERM)
			r.nodes[n].Finish()
			r.startNode(n)
			r.awaitReady()
		}
		name, stopPrevious := fmt.Sprint("go", i), stopProgram
		r.sh(`n=` + name + `; mkdir -m 700 $n; mosaik ticket issue new.key $(mosaik ticket id $n/node.key) --audience shop >$n/node.jwt`)
		_, stopProgram = r.startProgram(name, step.secret)
		stopPrevious()
		r.step(fmt.Sprint("after step ", i+1, " of the secret rotation"))
	}
	for _, script := range r.scripts {
		script.CloseInput()
		t.Log(script.Next())
		script.Finish()
	}
}

// rotation is a cluster that uses every kind of credential. All files are in dir.
type rotation struct {
	t         *testing.T
	dir       string
	authority string // file of the only certificate authority that the test's own requests trust
	nodes     [3]*proctest.Process
	urls      [3]string
	scripts   []*proctest.Process
}

func newRotation(t *testing.T) *rotation {
	tier.Tool(t, "openssl")
	program, err := binary()
	check(t, err)
	r := &rotation{t: t, dir: t.TempDir(), authority: "first-ca.pem"}
	t.Setenv("PATH", filepath.Dir(program)+":"+os.Getenv("PATH"))
	t.Setenv("MOSAIK_REGISTRY", r.path("registry"))
	t.Setenv("MOSAIK_REACH", "host")
	t.Setenv("MOSAIK_MDNS", "off")
	t.Setenv("MOSAIK_SECRET", oldSecret)
	t.Setenv("MOSAIK_COLLECTION_SECRET", oldSecret)
	r.sh(`mkdir -m 700 0 1 2 go
		openssl genpkey -algorithm ed25519 -out ops.key; openssl pkey -in ops.key -pubout -out ops.key.pub; tickets ops.key 1h
		mosaik token keygen api.key; token api.key 1h >scoped.token
		openssl rand -hex 16 >static.token; cp static.token token; certificate first-ca`)
	for n := range r.nodes {
		r.urls[n] = "https://127.0.0.1:0"
		r.startNode(n)
	}
	r.awaitReady()
	r.create("map/counts")
	return r
}

func (r *rotation) path(name string) string { return filepath.Join(r.dir, name) }

func (r *rotation) read(name string) string {
	text, err := os.ReadFile(r.path(name))
	check(r.t, err)
	return strings.TrimSpace(string(text))
}

func (r *rotation) sh(script string) {
	r.t.Helper()
	cmd := exec.Command("sh", "-ec", manualCommands+script)
	cmd.Dir = r.dir
	proctest.MustRun(r.t, cmd, proctest.MergeStderr())
}

func (r *rotation) startNode(n int) {
	cmd := exec.Command("mosaik", strings.Fields(fmt.Sprintf(`node shop --members 3 --data %d --ticket %[1]d/node.jwt --http %s
		--require-ticket keys=ops.key.pub,audience=shop --tls-cert cert.pem --tls-key key.pem
		--token-file token --token-keys api.key.pub --token-audience shop --require-revocations`, n, strings.TrimPrefix(r.urls[n], "https://")))...)
	cmd.Dir = r.dir
	r.nodes[n] = proctest.Start(r.t, cmd, proctest.MergeStderr())
	r.urls[n] = r.nodes[n].Expect(`https://127\.0\.0\.1:\d+`)[0]
}

// startScripts starts a script for each language and kind of token.
func (r *rotation) startScripts() {
	for _, c := range []client{python, node} {
		for _, kind := range []string{"scoped", "static"} {
			name := c.program + "-" + kind
			r.create("log/"+name, "queue/"+name, "lock/"+name)
			cmd := c.command(r.t, strings.Join(r.urls[:], ","), "rotation", name)
			cmd.Env = append(cmd.Env, "MOSAIK_WEB_TOKEN_FILE="+r.path(kind+".token"), "MOSAIK_WEB_CA_FILE="+r.path("ca.pem"))
			r.scripts = append(r.scripts, proctest.Start(r.t, cmd))
		}
	}
}

// startProgram starts a Go node that serves the function and the stream of the scripts, holds a lock and increments a
// counter. Its identity and ticket are in the directory name.
func (r *rotation) startProgram(name string, secret collections.Option) (_ *mosaik.Network, stop func()) {
	t := r.t
	r.create("lock/" + name)
	ctx, cancel := context.WithTimeout(context.Background(), 10*proctest.Timeout)
	t.Cleanup(cancel)
	net := must[*mosaik.Network](t)(mosaik.New(ctx, "shop", mosaik.WithKeyFile(r.path(name+"/node.key")), mosaik.WithTicketFile(r.path(name+"/node.jwt"))))
	validator, err := jwt.NewValidator(jwt.KeyFile(r.path("ops.key.pub")), jwt.Audience("shop"))
	check(t, err)
	ticket := collections.RequireTicket(validator)
	access := []collections.Option{secret, ticket, collections.CreatedWith(collections.WithSecret(oldSecret), ticket)}
	must[*functions.Handler](t)(functions.Serve(net, "slow", func(ctx context.Context, n int) (int, error) {
		backoff.Sleep(ctx, 300*time.Millisecond) // Calls are in flight most of the time.
		return n, nil
	}))
	ticks := must[*streams.Producer[int]](t)(streams.Produce[int](net, streams.Named("ticks")))
	counts := must[*collections.MapClient[string, int]](t)(collections.NewMapClient[string, int](net, "counts", access...))
	lease, err := must[*collections.LockClient](t)(collections.NewLockClient(net, name, access...)).Acquire(ctx)
	check(t, err)
	running, stopLoad := context.WithCancel(ctx)
	var load sync.WaitGroup
	load.Go(func() {
		for n := 0; backoff.Sleep(running, 5*time.Millisecond); n++ {
			_ = ticks.Send(running, n) // The scripts detect a missing item.
		}
	})
	load.Go(func() {
		for n := 1; backoff.Sleep(running, 20*time.Millisecond); n++ {
			out, err := counts.Add(ctx, name, 1)
			if err != nil || out.Value != n {
				t.Errorf("increment %d of %s: got %d, %v", n, name, out.Value, err)
				return
			}
		}
	})
	stop = sync.OnceFunc(func() {
		stopLoad()
		load.Wait()
		if chans.Ready(lease.Done()) {
			t.Errorf("%s has lost its lock", name)
		}
		check(t, errors.Join(lease.Release(ctx), net.Close()))
	})
	t.Cleanup(func() {
		if t.Failed() { // The nodes may be gone.
			cancel()
		}
		stop()
	})
	return net, stop
}

// step announces the next step to the scripts, and waits until all of their activities have made progress.
func (r *rotation) step(name string) {
	r.t.Helper()
	r.t.Log(name)
	for _, script := range r.scripts {
		script.Send(name)
	}
	for _, script := range r.scripts {
		script.Expect("^ok$")
	}
}

// status sends a request on a new connection. It returns the status, or zero if there is no response.
func (r *rotation) status(method, url, tokenFile, body string) int {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(r.read(r.authority)))
	req, err := http.NewRequestWithContext(r.t.Context(), method, url, strings.NewReader(body))
	check(r.t, err)
	req.Header.Set("Authorization", "Bearer "+r.read(tokenFile))
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}
	res, err := (&http.Client{Transport: transport, Timeout: proctest.Timeout}).Do(req)
	if err != nil {
		return 0
	}
	defer res.Body.Close()
	return res.StatusCode
}

func (r *rotation) await(what string, done func() bool) {
	for deadline := time.Now().Add(proctest.Timeout); !done(); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			r.t.Fatalf("timed out waiting for %s; the first node has logged:\n%s", what, r.nodes[0].Output())
		}
	}
}

func (r *rotation) create(paths ...string) {
	for _, path := range paths {
		r.await(path, func() bool {
			return r.status("PUT", r.urls[0]+"/api/collections/"+path, "static.token", "") == http.StatusOK
		})
	}
}

func (r *rotation) awaitReady() {
	for _, url := range r.urls {
		r.await("readiness of "+url, func() bool { return r.status("GET", url+"/ready", "static.token", "") == http.StatusOK })
	}
}

// awaitToken waits until all nodes respond with a status to the token in a file.
func (r *rotation) awaitToken(file string, status int) {
	for _, url := range r.urls {
		r.await(fmt.Sprint(status, " for ", file), func() bool { return r.status("GET", url+"/api/about", file, "") == status })
	}
}

// awaitTickets waits until each node in the catalog has n tickets.
func (r *rotation) awaitTickets(net *mosaik.Network, n int) {
	r.await(fmt.Sprint(n, " tickets on each node"), func() bool {
		counts := []int{len(net.Discovery().Me().Tickets())}
		for peer := range net.Discovery().Catalog().Tagged("mosaik-node") {
			counts = append(counts, len(peer.Tickets()))
		}
		return slices.Equal(counts, []int{n, n, n, n})
	})
}
