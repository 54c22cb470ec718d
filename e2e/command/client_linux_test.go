package command

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/status"
)

// Reading from a map of 100 MB takes little memory and time, and the command does not become a member.
func TestGetFromLargeMap(t *testing.T) {
	tier.Need(t, tier.Long, "it stores 100 MB and measures time")
	const (
		entries   = 1000
		valueSize = 100_000 // more than a pipe holds
		maxMemory = 40 << 20
		maxTime   = 500 * time.Millisecond
	)
	network := t.Name() + t.TempDir()
	proctest.Start(t, exec.Command("mosaik", "node", network, "--in-memory", "--map", "large", "--log", "warn"))
	var lines bytes.Buffer
	for i := range entries {
		fmt.Fprintf(&lines, `{"key":"k%d","value":"%s"}`+"\n", i, strings.Repeat("x", valueSize))
	}
	fill := exec.Command("mosaik", "map", "import", "--wait", "60s", network, "large")
	fill.Stdin = &lines
	if out, err := fill.CombinedOutput(); err != nil {
		t.Fatalf("import: %v: %s", err, out)
	}

	// The RSS includes the program's pages in the page cache. The linker can leave them there as huge pages, which the
	// kernel maps whole, so the test runs an installed copy.
	program := filepath.Join(t.TempDir(), "mosaik")
	proctest.MustRun(t, exec.Command("sh", "-c", `cp "$(command -v mosaik)" "$0"`, program))

	// get runs the command, and calls blocked while it waits to write the last value.
	get := func(size int64, blocked func(pid int), key ...string) {
		t.Helper()
		cmd := exec.Command(program, append([]string{"map", "get", network, "large"}, key...)...)
		cmd.Stderr, cmd.Env = os.Stderr, append(os.Environ(), "GOGC=100")
		out, err := cmd.StdoutPipe()
		if err == nil {
			err = cmd.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.CopyN(io.Discard, out, size-valueSize+1); err == nil {
			blocked(cmd.Process.Pid)
		}
		rest, _ := io.Copy(io.Discard, out)
		if err := cmd.Wait(); err != nil || rest < valueSize-1 {
			t.Fatalf("map get %v: %v, %d bytes after the pause", key, err, rest)
		}
	}
	var times []time.Duration
	for range 5 {
		start := time.Now()
		get(valueSize, func(int) {}, "k7")
		times = append(times, time.Since(start))
	}
	slices.Sort(times)
	if times[2] > maxTime {
		t.Errorf("map get took %v, want a median of at most %v", times, maxTime)
	}
	get(valueSize, func(pid int) {
		peak, private := memoryOf(t, pid, "VmHWM"), memoryOf(t, pid, "RssAnon")
		t.Logf("one key: peak RSS %d KiB, private %d KiB, %v", peak>>10, private>>10, times)
		if peak > maxMemory {
			t.Errorf("the peak RSS is %d bytes, want at most %d", peak, maxMemory)
		}
		var n status.Network
		if err := json.Unmarshal([]byte(proctest.MustRun(t, exec.Command("mosaik", "groups", network, "--json"))), &n); err != nil {
			t.Fatal(err)
		}
		at := slices.IndexFunc(n.Groups, func(g status.Group) bool { return g.Name == "map large" })
		if at < 0 || len(n.Groups[at].Members) != 1 {
			t.Errorf("the groups are %+v, want a map with one member", n.Groups)
		}
	}, "k7")
	get(entries*valueSize, func(pid int) {
		private := memoryOf(t, pid, "RssAnon")
		t.Logf("all keys: private %d KiB", private>>10)
		if private > maxMemory {
			t.Errorf("printing all entries takes %d bytes of private memory, want at most %d", private, maxMemory)
		}
	})
}

// memoryOf returns a figure of a running process in bytes. The resource usage of an exited child would not do, because
// its peak includes the memory of the parent at the time of the fork.
func memoryOf(t *testing.T, pid int, field string) int {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	match := regexp.MustCompile(field + `:\s*(\d+) kB`).FindSubmatch(text)
	if match == nil {
		t.Fatalf("no %s in %q: %v", field, text, err)
	}
	kib, _ := strconv.Atoi(string(match[1]))
	return kib << 10
}
