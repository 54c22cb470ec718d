package memory

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/e2e/internal/build"
	"github.com/mosaik-go/mosaik/internal/testutil/isolate"
	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

const (
	network    = "memory"
	members    = 3
	program    = 2 // the index of the Go program; the other members are servers
	limitMiB   = 256
	valueBytes = 40_000
	retryPause = 100 * time.Millisecond

	applied  = "applied"
	rejected = "rejected"
)

func TestMain(m *testing.M) {
	if dir := os.Getenv(programEnv); dir != "" {
		fmt.Fprintln(os.Stderr, runProgram(dir))
		os.Exit(1)
	}
	if tier.Current() != tier.Long {
		os.Exit(m.Run())
	}
	os.Exit(netlab.Main(func() int { return build.OnPath(func() int { return isolate.Run(m) }, nil, "./cmd/mosaik") }))
}

func valueOf(key string) string {
	return strings.Repeat(fmt.Sprintf("%x", sha256.Sum256([]byte(key))), valueBytes/64)
}

type cluster struct {
	*testing.T
	dir        string
	processes  [members]*proctest.Process
	background sync.WaitGroup
	rejections atomic.Int64

	mu       sync.Mutex
	outcomes map[string]string // by key, until the key is deleted
	peaks    [members]int      // in MiB
}

var anonymousKiB = regexp.MustCompile(`RssAnon:\s*(\d+)`)

func (c *cluster) start(i int) {
	dir := filepath.Join(c.dir, strconv.Itoa(i))
	cmd := exec.Command("mosaik", "node", network, "--map=data", "--members=3", "--log=warn", "--data", dir, "--http", address(i))
	if i == program {
		cmd = proctest.Self(programEnv+"="+dir, fmt.Sprintf("GOMEMLIMIT=%dMiB", limitMiB*8/10))
	}
	cmd.Env = append(cmd.Environ(), fmt.Sprintf("MOSAIK_MEMORY_LIMIT=%dMiB", limitMiB))
	p := proctest.Start(c, cmd, proctest.OnLine(func(line string) {
		if outcome, key, _ := strings.Cut(line, " "); i == program {
			c.record(key, outcome)
		}
	}))
	c.processes[i] = p
	c.background.Go(func() {
		for ; ; time.Sleep(20 * time.Millisecond) {
			status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Pid()))
			m := anonymousKiB.FindSubmatch(status)
			if m == nil {
				return
			}
			size, _ := strconv.Atoi(string(m[1]))
			c.mu.Lock()
			c.peaks[i] = max(c.peaks[i], size>>10)
			c.mu.Unlock()
		}
	})
}

func (c *cluster) record(key, outcome string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.outcomes[key] = outcome
	if outcome == rejected {
		c.rejections.Add(1)
	}
}

// recorded returns the outcomes, and the size of the applied values in MiB.
func (c *cluster) recorded() (outcomes map[string]string, size int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, outcome := range c.outcomes {
		if outcome == applied {
			size += valueBytes
		}
	}
	return maps.Clone(c.outcomes), size >> 20
}

func address(server int) string { return fmt.Sprint("127.0.0.1:", 7070+server) }

func open(ctx context.Context, server int, method, path, body string) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, method, "http://"+address(server)+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header.Set("Content-Type", "text/plain")
	return http.DefaultClient.Do(r)
}

// call returns the status and the body of a response. The status is zero after an error.
func (c *cluster) call(server int, method, path, body string) (int, string) {
	ctx, cancel := context.WithTimeout(c.Context(), time.Minute)
	defer cancel()
	r, err := open(ctx, server, method, path, body)
	if err != nil {
		return 0, err.Error()
	}
	defer r.Body.Close()
	text, _ := io.ReadAll(r.Body)
	return r.StatusCode, string(text)
}

// produce writes new keys until the test finishes.
func (c *cluster) produce(producer int) {
	for i := 0; c.Context().Err() == nil; i++ {
		key := fmt.Sprint("http-", producer, "-", i)
		switch status, body := c.call(producer%2, "PUT", "/api/maps/data?key="+key, valueOf(key)); {
		case status == http.StatusOK:
			c.record(key, applied)
			continue
		case status == http.StatusInsufficientStorage && strings.Contains(body, `"memory_full":true`):
			c.record(key, rejected)
		}
		time.Sleep(retryPause)
	}
}

// watchSlowly follows the map at 100 KB/s until the test finishes.
func (c *cluster) watchSlowly(server int) {
	for ; c.Context().Err() == nil; time.Sleep(time.Second) {
		r, err := open(c.Context(), server, "GET", "/api/follow?of=maps/data", "")
		if err != nil {
			continue
		}
		for ; err == nil; time.Sleep(100 * time.Millisecond) {
			_, err = io.CopyN(io.Discard, r.Body, 10_000)
		}
		r.Body.Close()
	}
}

func (c *cluster) await(what string, done func() bool) {
	c.Helper()
	for start := time.Now(); !done(); time.Sleep(retryPause) {
		if time.Since(start) > 2*time.Minute {
			_, size := c.recorded()
			c.Fatalf("timed out waiting for %s, with %d MiB of values", what, size)
		}
	}
}

func (c *cluster) awaitFull() {
	c.Helper()
	c.await("values of half the limit", func() bool { _, size := c.recorded(); return size >= limitMiB/2 })
	before := c.rejections.Load()
	c.await("rejections", func() bool { return c.rejections.Load() > before+50 })
}

func (c *cluster) awaitReady() {
	c.Helper()
	for server := range program {
		c.await("a ready server", func() bool { status, _ := c.call(server, "GET", "/ready", ""); return status == http.StatusOK })
	}
}

// verify checks that a server has exactly the writes that were acknowledged, and then optionally deletes them.
func (c *cluster) verify(server int, remove bool) {
	outcomes, size := c.recorded()
	c.Logf("verifying %d MiB", size)
	for key, outcome := range outcomes {
		var status int
		var body string
		c.await("a read", func() bool {
			status, body = c.call(server, "GET", "/api/maps/data?strong&key="+key, "")
			return status == http.StatusOK || status == http.StatusNotFound
		})
		if strings.Contains(body, valueOf(key)) != (outcome == applied) {
			c.Fatalf("the write of %s was %s, but a read returns %d: %.200s", key, outcome, status, body)
		}
		if !remove {
			continue
		}
		c.await("a delete", func() bool {
			status, _ = c.call(server, "DELETE", "/api/maps/data?key="+key, "")
			return status == http.StatusOK || status == http.StatusNotFound
		})
		c.mu.Lock()
		delete(c.outcomes, key)
		c.mu.Unlock()
	}
}

// Producers keep the memory full. Each member in turn is down while all data is replaced, and catches up. Then all are killed.
func TestMemoryMix(t *testing.T) {
	tier.Need(t, tier.Long, "it writes a gigabyte, and measures memory")
	if !netlab.Private() {
		tier.Unavailable(t, "network namespaces are not available")
	}
	c := &cluster{T: t, dir: t.TempDir(), outcomes: make(map[string]string)}
	t.Cleanup(func() {
		c.background.Wait()
		t.Logf("the peaks are %v MiB", c.peaks)
		for i, peak := range c.peaks {
			if peak > limitMiB || peak < limitMiB/2 {
				t.Errorf("member %d has reached %d MiB", i, peak)
			}
		}
	})
	for i := range members {
		c.start(i)
	}
	c.await("the program's first write", func() bool { outcomes, _ := c.recorded(); return len(outcomes) > 0 })
	for i := range 8 {
		c.background.Go(func() { c.produce(i) })
		c.background.Go(func() { c.watchSlowly(i % 2) })
	}
	c.awaitFull()
	for victim := range members {
		c.processes[victim].Kill()
		c.verify((victim+1)%2, true)
		c.awaitFull()
		c.start(victim)
		c.awaitReady()
		c.verify(victim%2, false)
		c.await("equal replicas", func() bool {
			out, _ := proctest.Run(t, exec.Command("mosaik", "compare", network, "data"))
			return strings.Contains(out, "equal on 3 members")
		})
	}
	for _, p := range c.processes {
		p.Kill()
	}
	for i := range members {
		c.start(i)
	}
	c.awaitReady()
	proctest.MustRun(t, exec.Command("mosaik", "backup", network, filepath.Join(c.dir, "backup")))
	c.processes[0].Kill() // the quorum now needs the program
	c.verify(1, true)
}
