//go:build unix

package clients

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"log"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

// Each scenario creates its own collections in a store that starts empty.
func TestFeatures(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, "")
	for _, x := range []struct {
		client            client
		script, scenarios string
	}{
		{python, "features", "collections pool retention trimmed deleted stopping log listings"},
		{python, "aio", "requests cancellation pool"},
		{python, "stage", "blocking aio second_write"},
		{node, "stage", "run"},
		{node, "updates", "run"},
		{python, "ephemeral", "blocking aio"},
		{node, "ephemeral", "run"},
		{python, "steps", "jobs stage aio changed"},
		{node, "steps", "jobs stage changed"},
		{node, "features", "collections pool retention trimmed deleted stopping log listings"},
	} {
		for scenario := range strings.FieldsSeq(x.scenarios) {
			t.Run(x.script+x.client.extension+"/"+scenario, func(t *testing.T) {
				t.Parallel()
				s.script(t, x.client, s.nodes[0].url, x.script, scenario).Finish()
			})
		}
	}
}

// SIGTERM drains Python's pool: the running job is completed, and the next one is not started.
func TestPoolDrainsOnSignal(t *testing.T) {
	t.Parallel()
	f := newLeaseFixture(t)
	f.push("second")
	script := proctest.Start(t, python.command(t, serve(t, f.handler), "features", "signal"))
	script.Expect("^run first$")
	script.Signal(syscall.SIGTERM)
	script.Expect("^draining$")
	script.Send("finish")
	script.Finish()
	if j := f.awaitJob(collections.JobReady); j.Entry.Key != "second" || j.Attempts != 0 || f.jobs.Len() != 1 {
		t.Errorf("got %+v among %d jobs, want only the second job, without attempts", j, f.jobs.Len())
	}
}

// A Go program calls a function that a client serves.
func TestServeFunction(t *testing.T) {
	tier.Need(t, tier.CI, "it runs several processes")
	t.Parallel()
	for name, c := range map[string]struct {
		client
		script string
	}{"python": {python, "features"}, "asyncio": {python, "aio"}, "node": {node, "features"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodes := testnet.Loopback(t, 2)
			nodes.DiscoverAll(t.Context())
			script := proctest.Start(t, c.command(t, serve(t, web.Handler(nodes.Node(0))), c.script, "serve"))
			caller := must[*functions.Caller[quote, quote]](t)(functions.NewCaller[quote, quote](nodes.Node(1), "reprice"))
			call := func(ctx context.Context, symbol string) (quote, error) {
				return caller.Call(ctx, quote{symbol, 1 << 60})
			}
			if got, err := call(t.Context(), "ETH"); err != nil || got != (quote{"ETH", 1<<60 + 1}) {
				t.Errorf("got %v, %v", got, err)
			}
			for symbol, code := range map[string]functions.Code{"missing": functions.NotFound, "crash": functions.Unknown} {
				_, err := call(t.Context(), symbol)
				if e, ok := errors.AsType[*functions.Error](err); !ok || e.Code != code || !strings.Contains(e.Message, symbol) {
					t.Errorf("%s: got %v, want the code %v", symbol, err, code)
				}
			}
			if got, err := call(t.Context(), "NaN"); err == nil {
				t.Errorf("got %v for a result that is not JSON", got)
			}
			if name == "python" {
				return // A thread cannot be canceled.
			}
			ctx, cancel := context.WithCancel(t.Context())
			returned := make(chan struct{})
			go func() {
				defer close(returned)
				call(ctx, "wait")
			}()
			script.Expect("^started$")
			cancel()
			<-returned
			script.Expect("^canceled$")
		})
	}
}

// The clients trust a private CA only if they are given its certificate, and they check the host name.
func TestPrivateCA(t *testing.T) {
	tier.Need(t, tier.CI, "it runs several processes")
	eachClient(t, func(t *testing.T, c client) {
		gateway := testnet.Loopback(t, 1).Node(0)
		openFixtures(t, gateway)
		server := httptest.NewUnstartedServer(web.Handler(gateway))
		server.Config.ErrorLog = log.New(t.Output(), "", 0)
		server.StartTLS()
		defer server.Close()
		defer server.CloseClientConnections()
		proctest.Start(t, c.command(t, server.URL, "features", "tls", writePEM(t, server.Certificate()))).Finish()
	})
}

func writePEM(t *testing.T, c *x509.Certificate) string {
	file := filepath.Join(t.TempDir(), "ca.pem")
	check(t, os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw}), 0o600))
	return file
}
