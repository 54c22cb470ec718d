package clients

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/e2e/internal/build"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/parallel"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

// binary builds the command on first use, and returns its path.
var binary func() (string, error)

func TestMain(m *testing.M) {
	parallel.Tests(8) // Most tests wait for leases.
	dir, err := os.MkdirTemp("", "mosaik-clients-")
	if err != nil {
		panic(err)
	}
	// All scripts share one copy of the Python client, so that it is compiled once. Container images often forbid that.
	os.Setenv("PYTHONPATH", dir)
	os.Unsetenv("PYTHONDONTWRITEBYTECODE")
	if err := copyFile("../../web/clients/mosaik.py", dir); err != nil {
		panic(err)
	}
	binary = sync.OnceValues(func() (string, error) {
		return filepath.Join(dir, "mosaik"), build.Programs(dir, nil, "./cmd/mosaik")
	})
	code := leak.Check(m.Run())
	os.RemoveAll(dir)
	os.Exit(code)
}

// client is an interpreter with the module for its language.
type client struct{ program, extension string }

var (
	python = client{"python3", ".py"}
	node   = client{"node", ".mjs"}
)

// eachClient runs a test for both clients, in parallel with other tests.
func eachClient(t *testing.T, test func(*testing.T, client)) {
	t.Parallel()
	bothClients(t, test)
}

// bothClients runs a test for both clients at once.
func bothClients(t *testing.T, test func(*testing.T, client)) {
	for _, c := range []client{python, node} {
		t.Run(c.program, func(t *testing.T) {
			t.Parallel()
			tier.Tool(t, c.program)
			test(t, c)
		})
	}
}

// command returns a command that runs a script from testdata, named without its extension, against the server at url.
// Its working directory contains copies of the script and its helpers. The script imports the client's single file.
func (c client) command(t *testing.T, url, script string, args ...string) *exec.Cmd {
	t.Helper()
	dir := t.TempDir()
	check(t, errors.Join(copyFile("testdata/support"+c.extension, dir), copyFile("testdata/"+script+c.extension, dir)))
	if c == node {
		check(t, copyFile("../../web/clients/mosaik.mjs", dir))
	}
	cmd := exec.Command(tier.Tool(t, c.program), append([]string{script + c.extension}, args...)...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "MOSAIK_WEB_URL="+url, "PYTHONUNBUFFERED=1")
	return cmd
}

// pythonWith returns the interpreter of a new virtual environment, in which pip has installed the given requirements.
func pythonWith(t *testing.T, requirements ...string) string {
	t.Helper()
	venv := t.TempDir()
	proctest.MustRun(t, exec.Command(tier.Tool(t, python.program), "-m", "venv", venv))
	args := []string{"install", "--quiet", "--no-compile", "--disable-pip-version-check", "--constraint", "testdata/constraints.txt"}
	args = append(args, requirements...)
	if output, err := proctest.Run(t, exec.Command(filepath.Join(venv, "bin", "pip"), args...)); err != nil {
		tier.Unavailable(t, "cannot install %v: %v\n%s", requirements, err, output)
	}
	return filepath.Join(venv, "bin", "python")
}

func copyFile(from, dir string) error {
	text, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, filepath.Base(from)), text, 0o600)
}

// serve serves a handler on loopback until the test finishes, and returns its URL.
func serve(t *testing.T, h http.Handler) string {
	s := httptest.NewServer(h)
	t.Cleanup(func() {
		s.CloseClientConnections()
		s.Close()
	})
	return s.URL
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// must fails the test on an error, and closes the value when the test finishes.
func must[T interface{ Close() error }](t *testing.T) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { v.Close() })
		return v
	}
}

type quote struct {
	Symbol string
	Cents  int64
}

// openFixtures opens the collections, functions and streams that the scripts in testdata use.
func openFixtures(t *testing.T, net *mosaik.Network) (numbers *collections.Map[int, int64]) {
	t.Helper()
	must[*collections.Map[string, string]](t)(collections.NewMap[string, string](net, "texts"))
	numbers = must[*collections.Map[int, int64]](t)(collections.NewMap[int, int64](net, "numbers"))
	must[*collections.Cell[quote]](t)(collections.NewCell[quote](net, "price"))
	must[*collections.Set[string]](t)(collections.NewSet[string](net, "names"))
	must[*collections.Vec[string]](t)(collections.NewVec[string](net, "lines"))
	must[*collections.PriorityQueue[int, string, string]](t)(collections.NewPriorityQueue[int, string, string](net, "jobs"))
	must[*collections.Lock](t)(collections.NewLock(net, "nightly"))
	must[*functions.Handler](t)(functions.Serve(net, "double", func(_ context.Context, n int) (int, error) {
		if n < 0 {
			return 0, functions.Errorf(functions.OutOfRange, "%d is negative", n)
		}
		return 2 * n, nil
	}))
	must[*functions.Handler](t)(functions.ServeStream(net, "count", func(_ context.Context, n int, yield func(int) error) error {
		for i := range n {
			if err := yield(i); err != nil {
				return err
			}
		}
		return nil
	}))
	must[*streams.Consumer[json.RawMessage]](t)(streams.ConsumeJSON(net, "notes"))
	return numbers
}

// The clients behave as documented, including across a restart of the server.
func TestClients(t *testing.T) {
	eachClient(t, func(t *testing.T, c client) {
		nodes := testnet.Loopback(t, 2)
		nodes.DiscoverAll(t.Context())
		program, gateway := nodes.Node(0), nodes.Node(1)
		numbers := openFixtures(t, program)
		server, address := listenAt(t, gateway, "127.0.0.1:0")
		script := proctest.Start(t, c.command(t, "http://"+address, "clients"))
		script.Expect("^restart$")
		for n := range 20 {
			if n == 7 {
				server.Close()
				<-server.stopped
			}
			if n == 14 {
				server, _ = listenAt(t, gateway, address)
			}
			if _, err := numbers.Add(t.Context(), 3, 1); err != nil {
				t.Fatal(err)
			}
		}
		script.Finish()
		gateway.Close() // Close first, or the program would wait for this node when it leaves its collections.
	})
}

// server is an HTTP server that the test can restart.
type server struct {
	http.Server
	stopped chan struct{}
}

// listenAt serves a new handler for a node at address.
func listenAt(t *testing.T, gateway *mosaik.Network, address string) (*server, string) {
	t.Helper()
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	s := &server{Handler: web.Handler(gateway), ReadHeaderTimeout: time.Minute, stopped: make(chan struct{})}
	go func() {
		defer close(s.stopped)
		s.Serve(l)
	}()
	t.Cleanup(func() { s.Close() })
	return s, strings.TrimSpace(l.Addr().String())
}
