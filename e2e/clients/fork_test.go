//go:build unix

package clients

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"sync"
	"syscall"
	"testing"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

// A forked child does not use its parent's connections and does not release its parent's jobs and locks.
func TestFork(t *testing.T) {
	tier.Need(t, tier.CI, "it starts several processes")
	t.Parallel()
	gateway := testnet.Loopback(t, 1).Node(0)
	openFixtures(t, gateway)
	proctest.Start(t, python.command(t, serve(t, web.Handler(gateway)), "fork")).Finish()
}

// A child can use TLS even if another thread of its parent was opening a connection.
func TestForkDuringHandshake(t *testing.T) {
	tier.Need(t, tier.CI, "it starts several processes")
	t.Parallel()
	gateway := testnet.Loopback(t, 1).Node(0)
	openFixtures(t, gateway)
	server := httptest.NewTLSServer(web.Handler(gateway))
	t.Cleanup(server.Close)
	proctest.Start(t, python.command(t, server.URL, "fork_tls", writePEM(t, server.Certificate()))).Finish()
}

// The workers of gunicorn --preload inherit a client that was already used, and each request gets its own user's data.
func TestGunicornPreload(t *testing.T) {
	tier.Need(t, tier.CI, "it installs gunicorn")
	t.Parallel()
	program := pythonWith(t, "gunicorn==27.0.1")
	gateway := testnet.Loopback(t, 1).Node(0)
	users := must[*collections.Map[string, string]](t)(collections.NewMap[string, string](gateway, "users"))
	const workers = 4
	for i := range workers {
		_, err := users.Put(t.Context(), fmt.Sprint("user", i), fmt.Sprint("data of user", i))
		check(t, err)
	}
	script := python.command(t, serve(t, web.Handler(gateway)), "wsgi")
	cmd := exec.Command(program, "-m", "gunicorn", "--preload", "--no-control-socket", "--workers", fmt.Sprint(workers),
		"--bind", "127.0.0.1:0", "wsgi:application")
	cmd.Dir, cmd.Env = script.Dir, script.Env
	server := proctest.Start(t, cmd, proctest.MergeStderr())
	defer server.Wait()
	defer server.Signal(syscall.SIGTERM) // The master stops its workers.
	url := server.Expect(`Listening at: (http://\S+)`)[1]
	for range workers {
		server.Expect("Booting worker")
	}
	var visitors sync.WaitGroup
	for i := range workers {
		visitors.Go(func() {
			for range 50 {
				if status, got := request(t, http.MethodGet, fmt.Sprint(url, "/user", i), "", ""); got != fmt.Sprint("data of user", i) {
					t.Errorf("user%d got %d %.100q", i, status, got)
					return
				}
			}
		})
	}
	visitors.Wait()
}

// Under gevent, a fork copies all greenlets, but no claim. The functions in testdata/greenlets.py describe the cases.
func TestForkUnderGevent(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, "")
	program := pythonWith(t, "gevent==26.9.0")
	for _, name := range []string{"consumers", "waiters", "forking_handlers"} {
		t.Run(name, func(t *testing.T) {
			s.scriptWith(t, program, "greenlets", name).Finish()
		})
	}
}
