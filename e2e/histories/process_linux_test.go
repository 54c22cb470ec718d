package histories

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/e2e/internal/build"
	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/status"
)

// shop runs "mosaik node" processes that replicate the map "seats". They share one host, unless lan is set.
type shop struct {
	*testing.T
	bin, dir string
	lan      *netlab.Switch
	nodes    map[int]*proctest.Process
	urls     map[int]string
}

// buildCommand builds mosaik, and returns its directory.
func buildCommand(t *testing.T) string {
	t.Helper()
	bin := t.TempDir()
	if err := build.Programs(bin, nil, "./cmd/mosaik"); err != nil {
		t.Fatal(err)
	}
	return bin
}

func newShop(t *testing.T, bin string) *shop {
	return &shop{T: t, bin: bin, dir: t.TempDir(), nodes: map[int]*proctest.Process{}, urls: map[int]string{}}
}

// command returns a shell command for the host of a node, and the options with which it runs there.
func (s *shop) command(node int, line string) (*exec.Cmd, []proctest.Option) {
	registry, opts := "registry", []proctest.Option(nil)
	cmd := exec.Command("sh", "-c", "exec "+line)
	cmd.Dir, cmd.Env = s.dir, append(os.Environ(), "PATH="+s.bin+":"+os.Getenv("PATH"))
	if s.lan != nil {
		registry += strconv.Itoa(node)
		cmd.Env = append(cmd.Env, "MOSAIK_SECRET=the secret of the hosts on this switch")
		opts = append(opts, proctest.Via(func(start func() error) error { return s.lan.Inside(node, start) }))
	}
	cmd.Env = append(cmd.Env, "MOSAIK_REGISTRY="+filepath.Join(s.dir, registry))
	return cmd, opts
}

// run runs a shell command on the host of a node.
func (s *shop) run(node int, line string) (string, error) {
	cmd, opts := s.command(node, line)
	return proctest.Run(s.T, cmd, opts...)
}

// start starts a node with further flags.
func (s *shop) start(node int, flags string) {
	s.Helper()
	const common = "--map seats --http 127.0.0.1:0 --allow-local-users"
	cmd, opts := s.command(node, fmt.Sprintf("mosaik node shop --name host%d %s %s", node, common, flags))
	s.nodes[node] = proctest.Start(s.T, cmd, append(opts, proctest.MergeStderr())...)
	s.urls[node] = s.nodes[node].Expect(`url=(http://\S+)`)[1]
}

func (s *shop) stop(node int) {
	s.nodes[node].Signal(syscall.SIGTERM)
	s.nodes[node].Finish()
}

// request sends an HTTP request from the host of a node to that node, and returns the status code and the body.
func (s *shop) request(node int, path, curlFlags string) (int, string) {
	s.Helper()
	out, err := s.run(node, fmt.Sprintf(`%s -sS -m 40 -w '%%{http_code}' %s '%s%s'`, tier.Tool(s, "curl"), curlFlags, s.urls[node], path))
	if err != nil {
		s.Fatalf("request %s from node %d: %v: %s", path, node, err, out)
	}
	out = strings.TrimSpace(out)
	body, code := out[:len(out)-3], out[len(out)-3:]
	return must(strconv.Atoi(code)), strings.TrimSpace(body)
}

func (s *shop) trySell(node int, x sale) (int, string) {
	s.Helper()
	return s.request(node, "api/maps/seats?key="+x.Seat,
		fmt.Sprintf(`-X PUT -H 'If-None-Match: *' -H 'Content-Type: application/json' -d '%q'`, x.Buyer))
}

func (s *shop) sell(node int, sales ...sale) {
	s.Helper()
	for _, x := range sales {
		if code, body := s.trySell(node, x); code != http.StatusOK {
			s.Fatalf("node %d has not acknowledged %v: %d %s", node, x, code, body)
		}
	}
}

// has reports whether a strong read at a node finds a sale.
func (s *shop) has(node int, x sale) bool {
	s.Helper()
	_, body := s.request(node, "api/maps/seats?strong&key="+x.Seat, "")
	return strings.Contains(body, x.Buyer)
}

// wantRejected checks that a node rejects a sale with a message that contains the phrases.
func (s *shop) wantRejected(node int, phrases ...string) {
	s.Helper()
	code, body := s.trySell(node, sale{"rejected", "nobody"})
	lacks := func(phrase string) bool { return !strings.Contains(body, phrase) }
	if code != http.StatusServiceUnavailable || slices.ContainsFunc(phrases, lacks) {
		s.Fatalf("node %d has responded to a sale with %d %s, want 503 and %q", node, code, body, phrases)
	}
}

// seats returns the map's part of the status of a node.
func (s *shop) seats(node int) status.Group {
	s.Helper()
	var st status.Node
	if _, body := s.request(node, "status", ""); json.Unmarshal([]byte(body), &st) != nil {
		s.Fatalf("the status of node %d is %s", node, body)
	}
	i := slices.IndexFunc(st.Groups, func(g status.Group) bool { return g.Collection.Name == "seats" })
	if i < 0 {
		s.Fatalf("the status of node %d lacks the map: %+v", node, st.Groups)
	}
	return st.Groups[i]
}

func (s *shop) await(what string, cond func() bool) {
	s.Helper()
	if !eventually(2*proctest.Timeout, cond) {
		out, _ := s.run(0, "mosaik status shop") // it fails while a group is offline
		s.Fatalf("timed out waiting for: %s\n%s", what, out)
	}
}

// wantUnited checks that both nodes are soon online in one history, with these sales.
func (s *shop) wantUnited(sales ...sale) {
	s.Helper()
	s.await("the nodes are online in one history", func() bool {
		a, b := s.seats(0), s.seats(1)
		return a.Online && b.Online && a.History == b.History
	})
	for node := range 2 {
		for _, x := range sales {
			s.await(fmt.Sprintf("node %d has %v", node, x), func() bool { return s.has(node, x) })
		}
	}
}

// printedMerge matches the command in the status, with the history to keep as its group.
var printedMerge = regexp.MustCompile(`mosaik merge shop \w+ --keep (\w+) --yes`)

// Two nodes with stores on one host first run at different times. The one with fewer writes stays offline until an operator pastes
// one of the two commands from the status. The node whose history is given up saves a copy.
func TestNodesTakeTurns(t *testing.T) {
	tier.Need(t, tier.CI, "it restarts real processes")
	t.Parallel()
	bin, meanwhile := buildCommand(t), sale{"3A", "a buyer during the conflict"}
	for name, keeper := range map[string]int{"the serving history": 0, "the other history": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newShop(t, bin)
			s.start(0, "--data data0")
			s.sell(0, first, early, sale{"2A", "a family"}, sale{"2B", "a family"})
			s.stop(0)
			s.start(1, "--data data1")
			s.sell(1, second, late)
			s.start(0, "--data data0")

			s.await("only the first node serves", func() bool { return s.seats(0).Online && s.seats(1).Code == status.CodeHistoryConflict })
			// The HTTP server of the offline member must not answer from the other history, which lacks its writes.
			if code, body := s.trySell(1, sale{late.Seat, "another buyer"}); code != http.StatusServiceUnavailable {
				t.Fatalf("the offline node has responded with %d: %s", code, body)
			}
			s.sell(0, meanwhile)
			histories := []string{s.seats(0).History, s.seats(1).History}
			out, _ := s.run(0, "mosaik status shop") // it fails while a group is offline
			printed := printedMerge.FindAllStringSubmatch(out, -1)
			i := slices.IndexFunc(printed, func(match []string) bool { return match[1] == histories[keeper] })
			if i < 0 {
				t.Fatalf("the status has no command that keeps the history %s:\n%s", histories[keeper], out)
			}
			if out, err := s.run(0, printed[i][0]); err != nil {
				t.Fatalf("the merge has failed: %v\n%s", err, out)
			}

			s.wantUnited([]sale{first, second}[keeper], early, late, meanwhile)
			loser := 1 - keeper
			s.await("a note about the dropped write", func() bool { return slices.Contains(s.seats(loser).NoteCodes, status.CodeWritesDropped) })
			copies := savedCopies(filepath.Join(s.dir, fmt.Sprint("data", loser), "store"))
			if notes := strings.Join(s.seats(loser).Notes, "\n"); len(copies) != 1 || !strings.Contains(notes, filepath.Base(copies[0])) {
				t.Errorf("node %d has the copies %v and the notes:\n%s", loser, copies, notes)
			}
		})
	}
}

// Two hosts with reach LAN start before their switch forwards. Without a number they never bootstrap. With one, they bootstrap
// one history once mDNS passes.
func TestSwitchStartsLate(t *testing.T) {
	tier.Need(t, tier.Long, "it waits for the rejections and for mDNS")
	if !netlab.Private() {
		tier.Unavailable(t, "network namespaces are not available")
	}
	t.Parallel()
	s := newShop(t, buildCommand(t))
	s.lan = must(netlab.NewSwitch(2))
	t.Cleanup(s.lan.Close)
	plug := func(in bool) {
		for node := range 2 {
			if err := s.lan.Plug(node, in); err != nil {
				t.Fatal(err)
			}
		}
	}
	plug(false)
	for node := range 2 {
		if err := s.lan.IP(node, fmt.Sprintf("addr add 10.99.0.%d/24 dev eth0", node+1)); err != nil {
			t.Fatal(err)
		}
		s.start(node, fmt.Sprint("--reach lan --data data", node))
	}
	for node := range 2 {
		s.wantRejected(node, "--members", "list all hosts")
		s.stop(node)
		s.start(node, fmt.Sprint("--reach lan --members 2 --data data", node))
	}
	for node := range 2 {
		s.wantRejected(node)
	}

	plug(true)
	s.wantUnited()
	s.sell(0, first)
	if code, body := s.trySell(1, second); code != http.StatusPreconditionFailed {
		t.Errorf("the second sale of a seat has the response %d %s", code, body)
	}
	s.wantUnited(first)
}

// The only member of a group in memory is suspended for longer than PurgeAfter. A second process on the host waits for it.
func TestSuspendedProcess(t *testing.T) {
	tier.Need(t, tier.Long, "it suspends a process for six minutes")
	t.Parallel()
	s := newShop(t, buildCommand(t))
	s.start(0, "--in-memory")
	s.sell(0, first)
	s.nodes[0].Signal(syscall.SIGSTOP)
	select {
	case <-s.nodes[0].Exited(): // such as by the SIGHUP for an orphaned process group
		t.Fatalf("the suspended process has exited: %v", s.nodes[0].Wait())
	case <-time.After(6 * time.Minute):
	}

	s.start(1, "--in-memory")
	time.Sleep(20 * time.Second) // several times BootstrapDelay
	s.wantRejected(1, fmt.Sprint("process ", s.nodes[0].Pid()))
	s.nodes[0].Signal(syscall.SIGCONT)
	s.wantUnited(first)
}

// One of three processes is at a breakpoint while the other two restart. Their number does not override the registry.
func TestSuspendedMemberBlocksQuorum(t *testing.T) {
	tier.Need(t, tier.CI, "it runs processes")
	t.Parallel()
	const flags = "--in-memory --members 3"
	s := newShop(t, buildCommand(t))
	for node := range 3 {
		s.start(node, flags)
	}
	s.sell(0, first)
	s.await("three voters", func() bool { return s.seats(0).Voters == 3 })
	s.stop(1)
	s.stop(2)
	s.nodes[0].Signal(syscall.SIGSTOP)
	s.start(1, flags)
	s.start(2, flags)
	s.wantRejected(1, fmt.Sprint("process ", s.nodes[0].Pid()))
	s.nodes[0].Signal(syscall.SIGCONT)
	s.wantUnited(first)
}

// A running process has the map only in its store, and a second process on the host opens it.
func TestClosedStoreBlocksOnOneHost(t *testing.T) {
	tier.Need(t, tier.CI, "it runs processes")
	t.Parallel()
	s := newShop(t, buildCommand(t))
	s.start(0, "--data a")
	s.sell(0, first)
	s.stop(0)
	cmd, opts := s.command(0, "mosaik node shop --name holder --data a --http 127.0.0.1:0")
	proctest.Start(t, cmd, append(opts, proctest.MergeStderr())...).Expect("url=")
	s.start(1, "--data b")
	s.wantRejected(1, "holder", "open it there")
}
