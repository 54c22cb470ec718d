//go:build unix

package upgrade

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/e2e/internal/build"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// release names a build of testdata/server.
type release string

const (
	oldRelease      release = "v0.3"  // the last release without managed queues
	format6Release  release = "v0.7"  // the last release without steps and state comparison
	oldMergeRelease release = "v0.11" // the last release in which returning hosts undo a recovery
	replayRelease   release = "v0.12" // the last release whose merges replay all writes of the loser
	latestRelease   release = "v0.14"
	currentRelease  release = "current"
)

var commits = map[release]string{
	oldRelease: "4331a76", "v0.4": "2e26e6d9", "v0.5": "d8b02154", format6Release: "dd843905", "v0.8": "186397b8", "v0.9": "b62b59ad",
	"v0.10": "9a7c3669", oldMergeRelease: "a44518d5", replayRelease: "32c07b35", latestRelease: "d4eec7ce",
}

// binDir holds the source code of the earlier releases, and the programs, which are named after their releases.
var binDir string

func TestMain(m *testing.M) {
	flag.StringVar(&binDir, "upgrade.dir", "", "absolute path of a directory for the builds; reusing it lets Go cache them (default: temporary)")
	flag.Parse()
	if binDir == "" {
		var err error
		if binDir, err = os.MkdirTemp("", "mosaik-upgrade-"); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		defer os.RemoveAll(binDir)
	}
	m.Run()
}

func runIn(dir string, args ...string) error {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = dir
	if printed, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%v: %w\n%s", args, err, printed)
	}
	return nil
}

// built holds the releases whose programs are in binDir. The tests do not run in parallel.
var built = map[release]bool{}

// needPrograms builds testdata/server with the given releases, unless an earlier test has done so.
func needPrograms(t *testing.T, releases ...release) {
	t.Helper()
	tier.Need(t, tier.CI, "builds a program")
	if slices.ContainsFunc(releases, func(r release) bool { return r != currentRelease }) {
		tier.Need(t, tier.Long, "builds an earlier release")
	}
	for _, r := range releases {
		if built[r] {
			continue
		}
		dir := filepath.Join("testdata", "server")
		if r != currentRelease {
			dir = checkOut(t, r)
		}
		if err := runIn(dir, "go", "build", "-buildvcs=false", "-ldflags=-w", "-o", filepath.Join(binDir, string(r))); err != nil {
			t.Fatal(err)
		}
		built[r] = true
	}
}

// checkOut extracts a release from the git history, copies testdata/server into it, and returns the path of the copy.
func checkOut(t *testing.T, r release) string {
	t.Helper()
	if err := runIn(build.Root(), "git", "cat-file", "-e", commits[r]); err != nil {
		tier.Unavailable(t, "the git history lacks %s: %v", r, err)
	}
	source := filepath.Join(binDir, "source-"+string(r))
	server, archive := filepath.Join(source, "server"), source+".tar"
	err := errors.Join(
		os.RemoveAll(source),
		os.CopyFS(server, os.DirFS(filepath.Join("testdata", "server"))),
		os.Remove(filepath.Join(server, "step.go")), // only the current release runs steps in these tests
		runIn(build.Root(), "git", "archive", "-o", archive, commits[r]),
		runIn(source, "tar", "-xf", archive),
	)
	isRecent := r == replayRelease || r == latestRelease
	if err == nil && r != oldMergeRelease && !isRecent {
		err = os.Remove(filepath.Join(server, "recover.go"))
	}
	if err == nil && !isRecent {
		err = os.Remove(filepath.Join(server, "schedule.go"))
	}
	if err == nil && r == oldRelease {
		err = os.Remove(filepath.Join(server, "current.go"))
	}
	if err != nil {
		t.Fatal(err)
	}
	return server
}

// cluster is a network of processes that find each other through a private registry.
type cluster struct {
	t       *testing.T
	dir     string
	args    []string // flags of all processes
	servers []*node  // the three members with a store
}

// newCluster starts three servers and waits until they are healthy.
func newCluster(t *testing.T, r release, args ...string) *cluster {
	t.Helper()
	needPrograms(t, r, currentRelease)
	c := &cluster{t: t, dir: t.TempDir()}
	c.args = append(args, "-network", fmt.Sprintf("upgrade %x", rand.Uint64()), "-journal", c.journal())
	for i := range 3 {
		c.servers = append(c.servers, c.start(r, fmt.Sprint("server", i), true))
	}
	c.awaitHealthy()
	return c
}

func (c *cluster) journal() string { return filepath.Join(c.dir, "journal") }

// node is a member of the cluster. It keeps its identity and its store across restarts.
type node struct {
	*proctest.Process
	c       *cluster
	name    string
	args    []string
	env     []string // further variables
	logFile string // log of the current process
}

func (c *cluster) start(r release, name string, durable bool, args ...string) *node {
	c.t.Helper()
	n := &node{c: c, name: name, args: slices.Concat(c.args, args, []string{"-name", name})}
	if durable {
		n.args = append(n.args, "-store", filepath.Join(c.dir, name))
	}
	n.start(r)
	return n
}

func (n *node) start(r release) {
	t := n.c.t
	t.Helper()
	log, err := os.CreateTemp(t.ArtifactDir(), fmt.Sprintf("%s-%s-*.log", n.name, r))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd := exec.Command(filepath.Join(binDir, string(r)), n.args...)
	cmd.Env, cmd.Stderr = append(os.Environ(), "MOSAIK_REGISTRY="+filepath.Join(n.c.dir, "registry")), log
	cmd.Env = append(cmd.Env, n.env...)
	n.Process, n.logFile = proctest.Start(t, cmd), log.Name()
}

// stop shuts the process down gracefully.
func (n *node) stop() {
	n.c.t.Helper()
	n.CloseInput()
	if err := n.Wait(); err != nil {
		n.c.t.Fatalf("%s: %v\n%s", n.name, err, n.c.read(n.logFile))
	}
}

// ask runs a command that must succeed, and returns its result.
func ask[T any](n *node, command string) (result T) {
	n.c.t.Helper()
	line := n.Ask(command)
	text, ok := strings.CutPrefix(line, "ok ")
	if !ok || json.Unmarshal([]byte(text), &result) != nil {
		n.c.t.Fatalf("%s: %s: %s", n.name, command, line)
	}
	return result
}

// retry repeats a command until it succeeds.
func (n *node) retry(command string) {
	n.c.t.Helper()
	n.c.await(func() error {
		if line := n.Ask(command); !strings.HasPrefix(line, "ok ") {
			return fmt.Errorf("%s: %s: %s", n.name, command, line)
		}
		return nil
	})
}

// status is the result of the status command. All fields but the last two describe the queue.
type status struct {
	Online, Compacted    bool
	History, Text        string
	Voters, Members, Len int
	LockOnline           bool
	LockVoters           int
}

func (n *node) status() status { return ask[status](n, "status") }

// await waits until check returns nil.
func (c *cluster) await(check func() error) {
	c.t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		if err := check(); err == nil {
			return
		} else if time.Now().After(deadline) {
			c.t.Fatal(err)
		}
	}
}

// awaitHealthy waits until the servers and the given nodes are online in one history with at least three voters.
func (c *cluster) awaitHealthy(others ...*node) {
	c.t.Helper()
	c.await(func() error {
		history := c.servers[0].status().History
		for _, n := range slices.Concat(c.servers, others) {
			if st := n.status(); !st.Online || !st.LockOnline || st.Voters < 3 || st.LockVoters < 3 || st.History != history {
				return fmt.Errorf("%s is not healthy: %+v", n.name, st)
			}
		}
		return nil
	})
}

func (c *cluster) read(file string) string {
	c.t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		c.t.Fatal(err)
	}
	return string(text)
}

// awaitLine waits until a line of a file contains text, and returns that line.
func (c *cluster) awaitLine(file, text string) (found string) {
	c.t.Helper()
	c.await(func() error {
		content := c.read(file)
		for found = range strings.SplitSeq(content, "\n") {
			if strings.Contains(found, text) {
				return nil
			}
		}
		return fmt.Errorf("%s does not contain %q:\n%s", filepath.Base(file), text, content)
	})
	return found
}
