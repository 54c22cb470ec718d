package clients

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// outageScripts is the script "outages" in both languages.
type outageScripts []*proctest.Process

// startOutageScripts starts a scenario. Each script names its keys after its interpreter.
func startOutageScripts(t *testing.T, s *store, scenario string, urls ...string) (scripts outageScripts) {
	t.Helper()
	for _, c := range []client{python, node} {
		scripts = append(scripts, s.script(t, c, strings.Join(urls, ","), "outages", scenario, c.program))
	}
	return scripts
}

// next fails the test unless the next line of each script is want.
func (scripts outageScripts) next(t *testing.T, want string) {
	t.Helper()
	for i, script := range scripts {
		if got := script.Next(); got != want {
			t.Fatalf("script %d printed %q, want %q", i, got, want)
		}
	}
}

func (scripts outageScripts) send(line string) {
	for _, script := range scripts {
		script.Send(line)
	}
}

func (scripts outageScripts) finish() {
	for _, script := range scripts {
		script.Finish()
	}
}

// startOnSmallDisk starts a node whose store is on a tmpfs of 256 MiB in a private mount namespace. It returns the path
// through which the test reaches that file system.
func (s *store) startOnSmallDisk(t *testing.T) (disk string) {
	t.Helper()
	program, err := binary()
	check(t, err)
	const mount = `mount -t tmpfs -o size=256m tmpfs "$0" && exec "$@"`
	dir := t.TempDir()
	cmd := exec.Command(tier.Tool(t, "unshare"), "--map-root-user", "--mount", "sh", "-c", mount, dir,
		program, "node", "store", "--data", filepath.Join(dir, "data"), "--members", "3", "--map", "m", "--http", "127.0.0.1:0")
	cmd.Env = append(os.Environ(), "MOSAIK_REGISTRY="+filepath.Join(s.dir, "registry"), "MOSAIK_WEB_TOKEN="+token, "GOMAXPROCS=2")
	n := &process{Process: proctest.Start(t, cmd, proctest.MergeStderr()), store: s}
	n.url = n.Expect(`http://127\.0\.0\.1:\d+`)[0]
	s.nodes = append(s.nodes, n)
	return fmt.Sprintf("/proc/%d/root%s", n.Pid(), dir)
}

// fillDisk leaves less free space than a store reserves, and waits until the node rejects writes.
func fillDisk(t *testing.T, dir string, n *process) {
	t.Helper()
	var stat syscall.Statfs_t
	check(t, syscall.Statfs(dir, &stat))
	f := must[*os.File](t)(os.Create(filepath.Join(dir, "filler")))
	check(t, syscall.Fallocate(int(f.Fd()), 0, 0, int64(stat.Bavail)*int64(stat.Bsize)-40<<20))
	for deadline := time.Now().Add(proctest.Timeout); ; time.Sleep(50 * time.Millisecond) {
		status, text := request(t, http.MethodPost, n.url+"/api/maps/m/add?key=probe", token, "1")
		if status == http.StatusInsufficientStorage {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("a write to a full disk got %d %s, want 507", status, text)
		}
	}
}

// Writes avoid one server with a low disk, and fail without effect if a quorum has no space.
func TestLowDisk(t *testing.T) {
	tier.Need(t, tier.CI, "it builds and runs the command")
	t.Parallel()
	s := &store{t: t, dir: t.TempDir()}
	disks := []string{s.startOnSmallDisk(t), s.startOnSmallDisk(t), s.startOnSmallDisk(t)}
	for _, n := range s.nodes {
		n.awaitReady()
	}
	fillDisk(t, disks[0], s.nodes[0])
	scripts := startOutageScripts(t, s, "disk", s.urls()...)
	scripts.next(t, "written")
	fillDisk(t, disks[1], s.nodes[1])
	s.nodes[2].Kill()
	scripts.send("no space")
	scripts.finish()
}

// A subscription reports the loss of all servers or of the quorum, but not a failover.
func TestFollowReportsOutages(t *testing.T) {
	t.Parallel()
	s := newStore(t, 3, "--map m")
	put := func(n *process, key string) {
		t.Helper()
		if status, text := request(t, http.MethodPut, n.url+"/api/maps/m?key="+key+"&timeout=30s", token, "1"); status != http.StatusOK {
			t.Fatalf("put %s: %d %s", key, status, text)
		}
	}
	signal := func(signal syscall.Signal, nodes ...*process) {
		for _, n := range nodes {
			n.Signal(signal)
		}
	}
	expectOffline := func(scripts outageScripts, fault func()) {
		t.Helper()
		start := time.Now()
		fault()
		scripts.next(t, "offline")
		elapsed, limit := time.Since(start), tier.Pick(0, 10*time.Second, 5*time.Second) // Only the long tier has an idle host.
		t.Log("offline after", elapsed)
		if elapsed > limit {
			t.Errorf("offline came after %v, want at most %v", elapsed, limit)
		}
	}
	put(s.nodes[0], "first")
	gateways := []*process{s.web(), s.web()}
	for _, g := range gateways {
		g.awaitReady()
	}
	scripts := startOutageScripts(t, s, "follow", gateways[0].url, gateways[1].url)
	changes := startOutageScripts(t, s, "follow-changes", gateways[1].url)
	scripts.next(t, "ready")
	changes.next(t, "ready")

	gateways[0].Kill()
	put(s.nodes[0], "failover")
	scripts.next(t, "put failover")
	changes.next(t, "put failover")

	expectOffline(scripts, func() { signal(syscall.SIGSTOP, gateways[1]) })
	put(s.nodes[0], "missed")
	signal(syscall.SIGCONT, gateways[1])
	scripts.next(t, "put missed")
	scripts.next(t, "online")
	changes.next(t, "put missed")
	for _, p := range append(scripts, changes...) {
		p.Kill()
	}

	// The other nodes report the election that follows a crash of the leader.
	leader := s.leader(t)
	others := slices.DeleteFunc(slices.Clone(s.nodes), func(n *process) bool { return n == leader })
	scripts = startOutageScripts(t, s, "follow", others[0].url)
	scripts.next(t, "ready")
	killed := time.Now()
	leader.Kill()
	put(others[0], "elected")
	if time.Since(killed) < 500*time.Millisecond { // The clients report a slower election.
		scripts.next(t, "put elected")
	}
	leader.start()
	leader.awaitReady()

	// One pair of scripts is at the leader, which has no quorum once both other nodes are gone.
	var all outageScripts
	for _, n := range s.nodes {
		all = append(all, startOutageScripts(t, s, "follow", n.url)...)
	}
	all.next(t, "ready")
	leader = s.leader(t)
	expectOffline(all, func() {
		for _, n := range s.nodes {
			if n != leader {
				n.Kill()
			}
		}
	})
}

// A subscriber with a slow handler gets "online" only after all missed changes.
func TestSlowSubscriberCatchesUp(t *testing.T) {
	t.Parallel()
	const missed = 500
	s := newStore(t, 3, "--map m")
	put := func(key string) {
		t.Helper()
		if status, text := request(t, http.MethodPut, s.nodes[0].url+"/api/maps/m?key="+key, token, "1"); status != http.StatusOK {
			t.Fatalf("put %s: %d %s", key, status, text)
		}
	}
	gateway := s.web()
	gateway.awaitReady()
	scripts := startOutageScripts(t, s, "follow-slow", gateway.url)
	scripts.next(t, "ready")
	put("first") // gives the subscribers a position at which to resume
	scripts.next(t, "put first")
	gateway.Signal(syscall.SIGSTOP)
	scripts.next(t, "offline")
	for i := range missed {
		put(fmt.Sprintf("k%d", i))
	}
	gateway.Signal(syscall.SIGCONT)
	for i := range missed {
		scripts.next(t, fmt.Sprintf("put k%d", i))
	}
	scripts.next(t, "online")
}

// A detached entry lives only as long as the program extends its lease.
func TestDetachedEntries(t *testing.T) {
	t.Parallel()
	s := newStore(t, 3, "--map m")
	startOutageScripts(t, s, "detached", s.urls()...).finish()
}

// leader returns the node that leads the map "m".
func (s *store) leader(t *testing.T) *process {
	t.Helper()
	get := func(n *process, path string, v any) {
		_, text := request(t, http.MethodGet, n.url+path, token, "")
		check(t, json.Unmarshal([]byte(text), v))
	}
	var view struct {
		Groups []struct{ Name, Leader string }
	}
	get(s.nodes[0], "/api/status", &view)
	for _, n := range s.nodes {
		var about struct{ Node string } // has a prefix of the peer ID
		get(n, "/api/about", &about)
		for _, g := range view.Groups {
			if g.Name == "map m" && g.Leader != "" && strings.Contains(about.Node, g.Leader[:8]) {
				return n
			}
		}
	}
	t.Fatalf("no node is the leader of m in %v", view.Groups)
	return nil
}
