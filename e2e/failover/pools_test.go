//go:build linux

package failover

import (
	"bytes"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// tickInterval is the interval of the stored schedule whose jobs the process pools run.
const tickInterval = 250 * time.Millisecond

// processPools are a Python and a Node.js pool with child processes. Their handlers crash, hang or compute on some first
// attempts, and print the key and their pid.
type processPools struct {
	c       *cluster
	parents []*proctest.Process

	mu       sync.Mutex // guards the following fields
	ticks    map[time.Time]bool
	children map[int]bool
}

// startProcessPools stores the schedule and starts the pools. clients is the directory of the clients' single files.
func startProcessPools(c *cluster, clients, url string) *processPools {
	p := &processPools{c: c, ticks: make(map[time.Time]bool), children: make(map[int]bool)}
	c.await("the queue of ticks", func() error { return c.request(0, http.MethodPut, "/api/collections/queue/ticks", nil) })
	env := append(c.environment(), "PYTHONPATH="+clients+":testdata", "MOSAIK_WEB_URL="+url)
	python := tier.Tool(c.t, "python3")
	schedule := exec.Command(python, "-B", "testdata/ticks.py", fmt.Sprint(tickInterval.Seconds()))
	schedule.Env = env
	c.startOn(appHost, "schedule", schedule).Finish()
	for name, cmd := range map[string]*exec.Cmd{
		"python-pool": exec.Command(python, "-B", "-m", "mosaik", "worker", "ticks:handle", "--queue", "ticks", "--processes", "3", "--timeout", "2", "--lease", "10", "--max-jobs-per-child", "20"),
		"node-pool":   exec.Command(tier.Tool(c.t, "node"), "testdata/ticks.mjs", filepath.Join(clients, "mosaik.mjs")),
	} {
		cmd.Env = env
		p.parents = append(p.parents, c.startOn(appHost, name, cmd, proctest.OnLine(p.receive)))
	}
	return p
}

func (p *processPools) receive(line string) {
	key, child, _ := strings.Cut(line, " ")
	tick, err := time.Parse(time.RFC3339Nano, strings.TrimPrefix(key, "tick@"))
	pid, pidErr := strconv.Atoi(child)
	if err != nil || pidErr != nil {
		p.c.t.Errorf("a handler printed %q", line)
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ticks[tick], p.children[pid] = true, true
}

// finish kills the parents once the queue is empty. It checks that each tick was completed once, and that no child is left.
func (p *processPools) finish() {
	c := p.c
	c.await("the deletion of the schedule", func() error {
		return c.request(0, http.MethodDelete, "/api/queues/ticks/jobs/schedules/tick", nil)
	})
	completed := c.drainQueue("ticks")
	c.await("the output of the handlers", func() error {
		p.mu.Lock()
		defer p.mu.Unlock()
		if len(p.ticks) < completed {
			return fmt.Errorf("%d different ticks ran, and the queue completed %d", len(p.ticks), completed)
		}
		return nil
	})
	for _, parent := range p.parents {
		parent.Signal(syscall.SIGKILL)
	}
	p.mu.Lock()
	ticks, children := slices.SortedFunc(maps.Keys(p.ticks), time.Time.Compare), slices.Collect(maps.Keys(p.children))
	p.mu.Unlock()
	c.t.Logf("%d ticks ran in %d child processes", len(ticks), len(children))
	if completed != len(ticks) || time.Duration(completed+1)*tickInterval < *runFor {
		c.t.Errorf("%d different ticks ran in %v, and the queue completed %d", len(ticks), *runFor, completed)
	}
	for i := 1; i < len(ticks); i++ {
		if ticks[i].Sub(ticks[i-1]) != tickInterval {
			c.t.Errorf("the tick after %v is %v", ticks[i-1], ticks[i])
		}
	}
	for _, pid := range children {
		c.await("the end of a child process", func() error {
			if cmdline, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)); bytes.Contains(cmdline, []byte("ticks:handle")) || bytes.Contains(cmdline, []byte("runChild")) {
				return fmt.Errorf("process %d is still running", pid)
			}
			return nil
		})
	}
}
