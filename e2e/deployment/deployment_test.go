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

// limit is for what takes a moment, and longer on a machine that is slow and busy.
const limit = time.Minute

// deployment is hosts on a network of their own.
type deployment struct {
	t      *testing.T
	net    *netlab.Network
	behind map[int]bool // a router
	dir    string
	began  time.Time
}

// deploy makes so many hosts, on which nothing runs yet.
func deploy(t *testing.T, hosts int) *deployment {
	t.Helper()
	t.Parallel()
	if !netlab.Private() {
		tier.Unavailable(t, "network namespaces are not available")
	}
	d := &deployment{t: t, dir: t.TempDir(), began: time.Now()}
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

// addr returns where the service of a host listens for the others.
func (d *deployment) addr(host int) string { return d.net.Addr(host) + ":4001" }

// disk returns the flag that has a service keep its state on the host's disk, which lasts until wipe.
func (d *deployment) disk(host int) string { return d.diskOf(host, 0) }

// diskOf is disk for one of several services on a host.
func (d *deployment) diskOf(host, service int) string {
	path := d.path(host, fmt.Sprint("disk/", service))
	if err := os.MkdirAll(path, 0o700); err != nil {
		d.t.Fatal(err)
	}
	return "-data=" + path
}

// wipe puts an empty disk into a host.
func (d *deployment) wipe(host int) {
	if err := os.RemoveAll(d.path(host, "disk")); err != nil {
		d.t.Fatal(err)
	}
}

func (d *deployment) path(host int, name string) string {
	return filepath.Join(d.dir, fmt.Sprint("host", host), name)
}

// service is one process of the service.
type service struct {
	d       *deployment
	host    int
	process *proctest.Process
	url     string
	log     string // path of what it printed
	client  http.Client
}

// start starts a process of the service on a host, for the others to reach, with the peers that its deployment names.
func (d *deployment) start(host int, peers []string, flags ...string) *service {
	d.t.Helper()
	return d.run(host, []string{"MOSAIK_PEERS=" + strings.Join(peers, ",")}, append(flags, "-listen="+d.addr(host), fmt.Sprint("-name=host-", host))...)
}

// run starts a process of the service with nothing but these flags.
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
	d.say("host %d: started with %v", host, flags)
	d.t.Cleanup(func() {
		s.kill()
		if d.t.Failed() {
			d.t.Logf("host %d, log of its process %d:\n%s", host, s.process.Pid(), s.printed())
		}
	})
	s.await("answers", func(view) bool { return true })
	return s
}

func mustGlob(pattern string) []string {
	found, err := filepath.Glob(pattern)
	if err != nil {
		panic(err)
	}
	return found
}

func (d *deployment) say(format string, args ...any) {
	d.t.Helper()
	d.t.Logf("%6.2f s  %s", time.Since(d.began).Seconds(), fmt.Sprintf(format, args...))
}

// kill ends the process with SIGKILL.
func (s *service) kill() {
	s.process.Kill()
	s.client.CloseIdleConnections()
}

// stop ends the process as systemd does.
func (s *service) stop() {
	s.d.t.Helper()
	s.process.Signal(syscall.SIGTERM)
	s.process.Finish()
	s.client.CloseIdleConnections()
}

// printed returns all that the process has printed.
func (s *service) printed() string {
	text, err := os.ReadFile(s.log)
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// errRefused wraps what the service answers when it cannot do what is asked.
type errRefused struct{ answer }

func (e errRefused) Error() string { return e.Err }

// call sends a request and decodes what comes back.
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
		var refused errRefused
		if err := json.NewDecoder(got.Body).Decode(&refused.answer); err != nil {
			return errors.New(got.Status)
		}
		return refused
	}
	return json.NewDecoder(got.Body).Decode(to)
}

// quote has the service take a quote.
func (s *service) quote(ctx context.Context, id uint64) error {
	return s.call(ctx, http.MethodPost, fmt.Sprintf("/quotes/%d?symbol=BTC&cents=%d", id, id), new(answer))
}

// mustQuote is quote with all the time it needs.
func (s *service) mustQuote(id uint64) {
	s.d.t.Helper()
	ctx, cancel := context.WithTimeout(s.d.t.Context(), limit)
	defer cancel()
	if err := s.quote(ctx, id); err != nil {
		s.d.t.Fatalf("host %d: quote %d: %v\n%v", s.host, id, err, s.now().node)
	}
}

// book reads all quotes, as of now.
func (s *service) book() book {
	s.d.t.Helper()
	ctx, cancel := context.WithTimeout(s.d.t.Context(), limit)
	defer cancel()
	var b book
	if err := s.call(ctx, http.MethodGet, "/book", &b); err != nil {
		s.d.t.Fatalf("host %d: read the book: %v\n%v", s.host, err, s.now().node)
	}
	return b
}

// view is what a service says of itself and of its group.
type view struct {
	node status.Node
	status.Group
}

// votes reports whether the service is a voter.
func (v *view) votes() bool {
	return slices.ContainsFunc(v.Members, func(m status.Member) bool { return m.ID == v.node.ID && m.Voter })
}

func (s *service) view(ctx context.Context) (v view, err error) {
	err = s.call(ctx, http.MethodGet, "/status", &v.node)
	if err == nil && len(v.node.Groups) == 1 {
		v.Group = v.node.Groups[0]
	}
	return v, err
}

// now returns the present view.
func (s *service) now() view {
	s.d.t.Helper()
	v, err := s.view(s.d.t.Context())
	if err != nil {
		s.d.t.Fatalf("host %d: %v", s.host, err)
	}
	return v
}

// await waits until the status is as it should be.
func (s *service) await(what string, is func(view) bool) view {
	s.d.t.Helper()
	for deadline := time.Now().Add(limit); ; time.Sleep(20 * time.Millisecond) {
		v, err := s.view(s.d.t.Context())
		if err == nil && is(v) {
			return v
		}
		select {
		case <-s.process.Exited():
			s.d.t.Fatalf("host %d: not %q: the process has ended", s.host, what)
		default:
		}
		if time.Now().After(deadline) {
			s.d.t.Fatalf("host %d: not %q after %v: %v\n%v", s.host, what, limit, err, v.node)
		}
	}
}

// awaitOnline waits until the service takes commands.
func (s *service) awaitOnline() {
	s.d.t.Helper()
	s.await("online", func(v view) bool { return v.Online })
}

// awaitVoters waits until the service is online in a group of so many voters.
func (s *service) awaitVoters(n int) {
	s.d.t.Helper()
	s.await(fmt.Sprint("online with ", n, " voters"), func(v view) bool { return v.Online && v.Voters == n })
}
