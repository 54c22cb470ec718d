//go:build linux

package wan

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/e2e/internal/build"
	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
)

// httpAddr is the address of the HTTP API inside each site.
const httpAddr = "127.0.0.1:7070"

// With --early-commit, a durable HTTP write takes one round trip on each of three nodes.
func TestEarlyCommitFlag(t *testing.T) {
	const rtt = 200 * time.Millisecond
	eachTransport(t, netlab.Quality{Delay: rtt / 2}, func(l *lab) {
		l.startCommands("--early-commit")
		l.awaitPut(0, "collections/map/m", "", 0, time.Minute)
		for site := range 3 {
			took := l.awaitPut(site, "maps/m?key=k", "1", rtt, rtt*3/2)
			l.t.Logf("a write at site %d took %.2f round trips", site, took.Seconds()/rtt.Seconds())
		}
	})
}

// startCommands runs "mosaik node" with a data directory and the given flags at each site.
func (l *lab) startCommands(flags ...string) {
	const port = 4001
	command := filepath.Join(l.t.TempDir(), "mosaik")
	if err := build.Programs(command, nil, "./cmd/mosaik"); err != nil {
		l.t.Fatal(err)
	}
	for site := range 3 {
		cmd := exec.Command(command, append([]string{"node", "wan", "--reach", "lan", "--members", "3", "--data", l.t.TempDir(),
			"--listen", fmt.Sprintf(l.addrFormat, l.wan.Addr(site), port), "--peer", fmt.Sprintf("%s:%d", l.wan.Addr(0), port),
			"--http", httpAddr}, flags...)...)
		cmd.Env = append(os.Environ(), "MOSAIK_REGISTRY="+l.t.TempDir())
		proctest.Start(l.t, cmd, proctest.Via(func(start func() error) error { return l.wan.Inside(site, start) }))
	}
}

// awaitPut repeats a PUT until it succeeds with a latency between least and most, which it returns.
func (l *lab) awaitPut(site int, path, body string, least, most time.Duration) time.Duration {
	l.t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		start := time.Now()
		err := l.put(site, path, body)
		took := time.Since(start)
		if err == nil && least <= took && took <= most {
			return took
		}
		if time.Now().After(deadline) {
			l.t.Fatalf("PUT %s at site %d returned %v after %v, want success after %v to %v", path, site, err, took, least, most)
		}
	}
}

// put sends a PUT to the API of a site.
func (l *lab) put(site int, path, body string) error {
	client := &http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, network, address string) (conn net.Conn, err error) {
			err = l.wan.Inside(site, func() error {
				conn, err = new(net.Dialer).DialContext(ctx, network, address)
				return err
			})
			return conn, err
		},
	}}
	request, err := http.NewRequest(http.MethodPut, "http://"+httpAddr+"/api/"+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", response.Status, text)
	}
	return err
}
