//go:build unix

package database

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/e2e/internal/build"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
)

const (
	clients    = 8
	logEntries = 100 // between two snapshots
)

// cluster runs members on loopback. They share a local registry, so they find only each other.
type cluster struct {
	t       *testing.T
	dir     string
	client  *http.Client
	members []*member

	urls sync.Map // from each running member's directory to its URL; the clients read it
}

type member struct {
	c       *cluster
	dir     string
	url     string
	process *proctest.Process
}

func newCluster(t *testing.T) *cluster {
	c := &cluster{t: t, dir: t.TempDir(), client: &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: clients}, Timeout: 10 * time.Second}}
	t.Cleanup(c.client.CloseIdleConnections)
	if err := build.Module(filepath.Join(c.dir, "database"), "examples/database"); err != nil {
		t.Fatal(err)
	}
	return c
}

// add starts a member with an empty directory.
func (c *cluster) add() *member {
	m := &member{c: c, dir: filepath.Join(c.dir, fmt.Sprint("member", len(c.members)))}
	c.members = append(c.members, m)
	m.start()
	return m
}

func (m *member) command() *exec.Cmd {
	cmd := exec.Command(filepath.Join(m.c.dir, "database"), "-dir", m.dir, "-http", "127.0.0.1:0", "-entries", strconv.Itoa(logEntries))
	cmd.Env = append(os.Environ(), "MOSAIK_REACH=host", local.Env+"="+filepath.Join(m.c.dir, "registry"))
	return cmd
}

func (m *member) start() {
	p := proctest.Start(m.c.t, m.command(), proctest.MergeStderr())
	m.c.t.Cleanup(func() {
		if m.c.t.Failed() {
			m.c.t.Logf("output of %s:\n%s", filepath.Base(m.dir), p.Output())
		}
	})
	m.process, m.url = p, p.Expect(`serving (http://\S+)`)[1]
	m.c.urls.Store(m.dir, m.url)
}

// kill is kill -9. The clients stop using the port, which another program could get.
func (m *member) kill() {
	m.c.urls.Delete(m.dir)
	m.process.Kill()
}

// start restarts all members, and waits until they are ready.
func (c *cluster) start() {
	for _, m := range c.members {
		m.start()
	}
	c.awaitReady()
}

func (c *cluster) kill() {
	for _, m := range c.members {
		m.kill()
	}
}

// await retries try until it succeeds, or fails the test with its last error.
func (c *cluster) await(try func() error) {
	c.t.Helper()
	deadline := time.Now().Add(proctest.Timeout)
	for err := try(); err != nil; err = try() {
		if time.Now().After(deadline) {
			c.t.Fatal(err)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// get retries a request until it succeeds, and returns the body of the response.
func (m *member) get(path string) (body []byte) {
	m.c.t.Helper()
	m.c.await(func() error {
		res, err := m.c.client.Get(m.url + path)
		if err != nil {
			return err
		}
		defer res.Body.Close()
		if body, err = io.ReadAll(res.Body); err == nil && res.StatusCode != http.StatusOK {
			return fmt.Errorf("%s of %s: %s: %s", path, m.dir, res.Status, body)
		}
		return err
	})
	return body
}

func (c *cluster) awaitReady() {
	c.t.Helper()
	for _, m := range c.members {
		m.get("/ready")
	}
}

// settle lets each member apply all committed commands, by a strong read. It returns the balance of the bank.
func (c *cluster) settle() (cents int64) {
	c.t.Helper()
	c.await(func() error {
		seen := make(map[string]bool)
		var text string
		for _, m := range c.members {
			text = strings.TrimSpace(string(m.get("/accounts/bank")))
			seen[text] = true
		}
		if len(seen) > 1 {
			return fmt.Errorf("the members report different balances: %v", seen)
		}
		_, err := fmt.Sscan(text, &cents)
		return err
	})
	return cents
}

// files returns the paths of the member's databases.
func (m *member) files() []string {
	files, err := filepath.Glob(filepath.Join(m.dir, "*.db"))
	if err != nil {
		m.c.t.Fatal(err)
	}
	return files
}

// awaitOneFile waits until the member has deleted the databases of all discarded instances, and returns the remaining one.
func (m *member) awaitOneFile() string {
	m.c.t.Helper()
	var files []string
	m.c.await(func() error {
		files = m.files()
		if len(files) != 1 {
			return fmt.Errorf("%s has the databases %q, want one", m.dir, files)
		}
		return nil
	})
	return files[0]
}

// transfer is the program's command. The program does not deduplicate transfers, and the test gives each one its own
// memo, so the journal shows a transfer that the group has repeated.
type transfer struct {
	From, To string
	Cents    int64
	Memo     string
}

type outcome string

const (
	acknowledged outcome = "acknowledged"
	rejected     outcome = "rejected"
	unknown      outcome = "unknown"
)

type attempt struct {
	transfer
	outcome outcome
}

// load sends random transfers to random members, and never retries one.
type load struct {
	c     *cluster
	stop  func() // waits for the requests in flight
	acked atomic.Int64

	mu   sync.Mutex
	sent map[string]attempt // by memo
}

func startLoad(c *cluster) *load {
	ctx, cancel := context.WithCancel(c.t.Context())
	var running sync.WaitGroup
	l := &load{c: c, stop: func() { cancel(); running.Wait() }, sent: make(map[string]attempt)}
	c.t.Cleanup(l.stop)
	accounts := []string{"bank", "ann", "bob", "eve"}
	for client := range clients {
		running.Go(func() {
			for n := 0; backoff.Sleep(ctx, 2*time.Millisecond); n++ {
				order := rand.Perm(len(accounts))
				l.send(transfer{accounts[order[0]], accounts[order[1]], 1 + rand.Int64N(100), fmt.Sprint(client, "/", n)})
			}
		})
	}
	return l
}

func (l *load) send(t transfer) {
	var urls []string
	for _, url := range l.c.urls.Range {
		urls = append(urls, url.(string))
	}
	if len(urls) == 0 {
		return
	}
	body, _ := json.Marshal(t)
	a := attempt{t, unknown}
	if res, err := l.c.client.Post(urls[rand.N(len(urls))]+"/transfers", "application/json", bytes.NewReader(body)); err == nil {
		io.Copy(io.Discard, res.Body)
		res.Body.Close()
		switch res.StatusCode {
		case http.StatusOK:
			a.outcome = acknowledged
			l.acked.Add(1)
		case http.StatusServiceUnavailable, http.StatusUnprocessableEntity:
			a.outcome = rejected
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sent[t.Memo] = a
}

// await waits until count more transfers are acknowledged.
func (l *load) await(count int64) {
	l.c.t.Helper()
	want := l.acked.Load() + count
	l.c.await(func() error {
		if got := l.acked.Load(); got < want {
			return fmt.Errorf("%d transfers are acknowledged, want %d", got, want)
		}
		return nil
	})
}
