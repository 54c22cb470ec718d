//go:build linux

package deployment

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/status"
)

// timeout limits operations that are normally fast but can be slow on a busy host.
const timeout = time.Minute

// deployment is a set of hosts on a private network.
type deployment struct {
	t         *testing.T
	net       *netlab.Network
	behindNAT map[int]bool // hosts that are behind a NAT router
	dir       string
	started   time.Time
}

// deploy creates the given number of hosts, without any services.
func deploy(t *testing.T, hosts int) *deployment {
	t.Helper()
	t.Parallel()
	if !netlab.Private() {
		tier.Unavailable(t, "network namespaces are not available")
	}
	d := &deployment{t: t, dir: t.TempDir(), started: time.Now()}
	if err := syscall.Mount("tmpfs", d.dir, "tmpfs", 0, "size=1g"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { syscall.Unmount(d.dir, syscall.MNT_DETACH) })
	var err error
	if d.net, err = netlab.New(hosts); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(d.net.Close)
	return d
}

// addr returns the address on which a host's service listens for peers.
func (d *deployment) addr(host int) string { return d.net.Addr(host) + ":4001" }

// disk returns the flag that makes a service store its state on the host's disk. The state is kept until wipe.
func (d *deployment) disk(host int) string { return d.diskOf(host, 0) }

// diskOf is like disk, for one of several services on a host.
func (d *deployment) diskOf(host, service int) string {
	path := d.path(host, fmt.Sprint("disk/", service))
	if err := os.MkdirAll(path, 0o700); err != nil {
		d.t.Fatal(err)
	}
	return "-data=" + path
}

// wipe erases a host's disk.
func (d *deployment) wipe(host int) {
	if err := os.RemoveAll(d.path(host, "disk")); err != nil {
		d.t.Fatal(err)
	}
}

func (d *deployment) path(host int, name string) string {
	return filepath.Join(d.dir, fmt.Sprint("host", host), name)
}

// service is a running process of the service.
type service struct {
	d       *deployment
	host    int
	process *proctest.Process
	url     string
	log     string // path of its output file
	client  http.Client
}

// start starts the service on a host with a listen address and the given bootstrap peers.
func (d *deployment) start(host int, peers []string, flags ...string) *service {
	d.t.Helper()
	return d.run(host, []string{"MOSAIK_PEERS=" + strings.Join(peers, ",")}, append(flags, "-listen="+d.addr(host), fmt.Sprint("-name=host-", host))...)
}

// run starts the service with only the given environment and flags, and waits until it responds.
func (d *deployment) run(host int, env []string, flags ...string) *service {
	d.t.Helper()
	if err := os.MkdirAll(d.path(host, "run"), 0o700); err != nil {
		d.t.Fatal(err)
	}
	log, err := os.CreateTemp(d.path(host, "run"), "log-*")
	if err != nil {
		d.t.Fatal(err)
	}
	defer log.Close()
	port := 8000 + len(mustGlob(d.path(host, "run/log-*")))
	s := &service{d: d, host: host, url: fmt.Sprintf("http://%s:%d", d.net.Addr(host), port), log: log.Name()}
	s.client.Transport = &http.Transport{MaxIdleConnsPerHost: 10, DialContext: d.dialer(host)}
	cmd := proctest.Self(append([]string{serviceEnv + "=1", "MOSAIK_REGISTRY=" + d.path(host, "run/registry")}, env...)...)
	cmd.Args = slices.Concat(cmd.Args, flags, []string{fmt.Sprintf("-http=:%d", port)})
	cmd.Stdout, cmd.Stderr = log, log
	s.process = proctest.Start(d.t, cmd, proctest.Via(func(start func() error) error { return d.net.Inside(host, start) }))
	d.logf("host %d: started with %v", host, flags)
	d.t.Cleanup(func() {
		s.kill()
		if d.t.Failed() {
			d.t.Logf("host %d, log of its process %d:\n%s", host, s.process.Pid(), s.output())
		}
	})
	s.await("responds", func(view) bool { return true })
	return s
}

func mustGlob(pattern string) []string {
	found, err := filepath.Glob(pattern)
	if err != nil {
		panic(err)
	}
	return found
}

func (d *deployment) logf(format string, args ...any) {
	d.t.Helper()
	d.t.Logf("%6.2f s  %s", time.Since(d.started).Seconds(), fmt.Sprintf(format, args...))
}

// kill sends SIGKILL to the process.
func (s *service) kill() {
	s.process.Kill()
	s.client.CloseIdleConnections()
}

// stop sends SIGTERM, as systemd does, and waits for the process to exit.
func (s *service) stop() {
	s.d.t.Helper()
	s.process.Signal(syscall.SIGTERM)
	s.process.Finish()
	s.client.CloseIdleConnections()
}

// output returns everything that the process has printed.
func (s *service) output() string {
	text, err := os.ReadFile(s.log)
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// serviceError is an error response from the service.
type serviceError struct{ response }

func (e serviceError) Error() string { return e.Err }

// call sends a request and decodes the response into to.
func (s *service) call(ctx context.Context, method, path string, to any) error {
	r, err := http.NewRequestWithContext(ctx, method, s.url+path, nil)
	if err != nil {
		return err
	}
	got, err := s.client.Do(r)
	if err != nil {
		return err
	}
	defer got.Body.Close()
	if got.StatusCode != http.StatusOK {
		var failure serviceError
		if err := json.NewDecoder(got.Body).Decode(&failure.response); err != nil {
			return errors.New(got.Status)
		}
		return failure
	}
	return json.NewDecoder(got.Body).Decode(to)
}

// quote submits a quote to the service.
func (s *service) quote(ctx context.Context, id uint64) error {
	return s.call(ctx, http.MethodPost, fmt.Sprintf("/quotes/%d?symbol=BTC&cents=%d", id, id), new(response))
}

// mustQuote is like quote, but fails the test on an error or timeout.
func (s *service) mustQuote(id uint64) {
	s.d.t.Helper()
	ctx, cancel := context.WithTimeout(s.d.t.Context(), timeout)
	defer cancel()
	if err := s.quote(ctx, id); err != nil {
		s.d.t.Fatalf("host %d: quote %d: %v\n%v", s.host, id, err, s.mustView().node)
	}
}

// book returns all quotes, using a strong read.
func (s *service) book() book {
	s.d.t.Helper()
	ctx, cancel := context.WithTimeout(s.d.t.Context(), timeout)
	defer cancel()
	var b book
	if err := s.call(ctx, http.MethodGet, "/book", &b); err != nil {
		s.d.t.Fatalf("host %d: read the book: %v\n%v", s.host, err, s.mustView().node)
	}
	return b
}

// view is the status of a service and its group.
type view struct {
	node status.Node
	status.Group
}

// isVoter reports whether the service is a voter.
func (v *view) isVoter() bool {
	return slices.ContainsFunc(v.Members, func(m status.Member) bool { return m.ID == v.node.ID && m.Voter })
}

func (s *service) view(ctx context.Context) (v view, err error) {
	err = s.call(ctx, http.MethodGet, "/status", &v.node)
	if err == nil && len(v.node.Groups) == 1 {
		v.Group = v.node.Groups[0]
	}
	return v, err
}

// mustView returns the current status, or fails the test.
func (s *service) mustView() view {
	s.d.t.Helper()
	v, err := s.view(s.d.t.Context())
	if err != nil {
		s.d.t.Fatalf("host %d: %v", s.host, err)
	}
	return v
}

// await waits until the status satisfies cond.
func (s *service) await(what string, cond func(view) bool) view {
	s.d.t.Helper()
	for deadline := time.Now().Add(timeout); ; time.Sleep(20 * time.Millisecond) {
		v, err := s.view(s.d.t.Context())
		if err == nil && cond(v) {
			return v
		}
		select {
		case <-s.process.Exited():
			s.d.t.Fatalf("host %d: process exited while waiting for %q", s.host, what)
		default:
		}
		if time.Now().After(deadline) {
			s.d.t.Fatalf("host %d: timed out waiting for %q after %v: %v\n%v", s.host, what, timeout, err, v.node)
		}
	}
}

// awaitOnline waits until the service accepts commands.
func (s *service) awaitOnline() {
	s.d.t.Helper()
	s.await("online", func(v view) bool { return v.Online })
}

// awaitVoters waits until the service is online in a group with n voters.
func (s *service) awaitVoters(n int) {
	s.d.t.Helper()
	s.await(fmt.Sprint("online with ", n, " voters"), func(v view) bool { return v.Online && v.Voters == n })
}
