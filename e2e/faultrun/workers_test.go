//go:build linux

package faultrun

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
)

// runWorkers runs a mix with settings.Workers once and checks the results. The nodes generate the load themselves.
func (m *mix) runWorkers(t *testing.T, length time.Duration, seed uint64) {
	c, fi := m.startSelfDriven(t)
	h := &workerHistory{firstTick: c.awaitTick(0)}
	fi.runToEnd(t, length, seed)
	h.lastTick = c.awaitTick(tickNumber(time.Now()))
	h.final = c.drainQueue()
	for _, n := range c.nodes {
		n.kill() // flushes the node's observations
	}
	h.observations = c.observations

	if err := c.countDiverged(); err != nil {
		t.Error(err)
	}
	for _, event := range []string{eventLoopFailed, groups.StateDiverged.String()} {
		if n := c.events[event]; n > 0 {
			t.Errorf("%d times: %s", n, event)
		}
	}
	result := h.check()
	for _, text := range result.violations {
		t.Error(text)
	}
	for _, name := range []string{countAcknowledged, countLiveHandlers, countHolds} {
		if result.counts[name] == 0 {
			t.Errorf("the run has no %s", name)
		}
	}
	t.Logf("%v\nfaults:\n%sworkload:\n%s", time.Since(c.startTime).Round(time.Second), formatCounts(fi.count), formatCounts(result.counts))
	if t.Failed() {
		text, err := json.Marshal(h.observations)
		if err == nil {
			err = os.WriteFile(filepath.Join(c.artifactDir, "observations.json"), text, 0o600)
		}
		if err != nil {
			t.Error(err)
		}
		t.Logf("seed %d; the observations and the timeline are in %s (use -artifacts to keep them)", seed, c.artifactDir)
	}
}

func formatCounts(counts map[string]int) string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		fmt.Fprintf(&b, "  %6d %s\n", counts[name], name)
	}
	return b.String()
}

// awaitTick waits until a handler has started for a tick after the given one, and returns that tick.
func (c *cluster) awaitTick(after int64) int64 {
	c.t.Helper()
	for deadline := time.Now().Add(testTimeout); time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
		c.mu.Lock()
		observations := c.observations
		c.mu.Unlock()
		if i := slices.IndexFunc(observations, func(r workerEvent) bool { return r.Task.Tick > after }); i >= 0 {
			return observations[i].Task.Tick
		}
	}
	c.t.Fatalf("no tick after %d was handled within %v", after, testTimeout)
	return 0
}

// drainQueue stops all producers, and waits until all replicas are equal and have only dead letters.
func (c *cluster) drainQueue() queueState {
	c.t.Helper()
	var states []queueState
	for deadline, round := time.Now().Add(testTimeout), 0; time.Now().Before(deadline); round++ {
		states = states[:0]
		for _, n := range c.nodes {
			p := n.process()
			if p == nil {
				c.t.Fatalf("node %d is not running", n.index)
			}
			r, err := p.send(c.t.Context(), request{Kind: "drain", Timeout: testTimeout})
			if err != nil {
				c.t.Fatalf("node %d: %v", n.index, err)
			}
			if r.Queue != nil {
				states = append(states, *r.Queue)
			}
		}
		differs := func(s queueState) bool { return s.Pending > 0 || !reflect.DeepEqual(s, states[0]) }
		if round > 0 && len(states) == len(c.nodes) && !slices.ContainsFunc(states, differs) { // producers run during round 0
			return states[0]
		}
		time.Sleep(200 * time.Millisecond)
	}
	c.t.Fatalf("the queue did not drain within %v: %+v", testTimeout, states)
	return queueState{}
}
