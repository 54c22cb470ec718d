package command

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// filledNode is a single "mosaik node" process with the map m.
type filledNode struct {
	*proctest.Process
	t   *testing.T
	dir string
}

func startFilledNode(t *testing.T, entries, valueSize int) *filledNode {
	n := &filledNode{t: t, dir: t.TempDir()}
	n.Process = proctest.Start(t, n.command("node NET --members 1 --data data"), proctest.MergeStderr())
	n.run("collection create NET map m")
	var lines strings.Builder
	for i := range entries {
		fmt.Fprintf(&lines, `{"key":"%d","value":"%s"}`+"\n", i, strings.Repeat("x", valueSize))
	}
	fill := n.command("map import NET m")
	fill.Stdin = strings.NewReader(lines.String())
	proctest.MustRun(t, fill)
	return n
}

// command returns a mosaik command, in which NET stands for the network.
func (n *filledNode) command(args string, env ...string) *exec.Cmd {
	cmd := exec.Command("mosaik", argsWithNetwork(n.t, args)...)
	cmd.Dir, cmd.Env = n.dir, append(append(os.Environ(), "XDG_CACHE_HOME="+n.dir), env...)
	return cmd
}

func (n *filledNode) run(args string, env ...string) string {
	n.t.Helper()
	return proctest.MustRun(n.t, n.command(args, env...), proctest.MergeStderr())
}

// A slow backup prints its progress, but only on a terminal. A deleted collection leaves no directory.
func TestBackupProgressAndDeletion(t *testing.T) {
	tier.Need(t, tier.Long, "it waits for bootstraps and a line of progress in real time")
	t.Parallel()
	n := startFilledNode(t, 100, 10_000)
	master, slave := openTerminal(t)
	var log strings.Builder
	var finish []func()
	for _, stderr := range []io.Writer{slave, &log} {
		cmd := n.command("backup NET -")
		cmd.Stderr = stderr
		archive, err := cmd.StdoutPipe()
		if err == nil {
			err = cmd.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { cmd.Process.Kill() })
		archive.Read(make([]byte, 1))
		finish = append(finish, func() {
			io.Copy(io.Discard, archive)
			if err := cmd.Wait(); err != nil {
				t.Fatal(err)
			}
		})
	}
	time.Sleep(2 * time.Second) // the interval between two lines
	for _, f := range finish {
		f()
	}
	progress := regexp.MustCompile(`map m: wrote [\d.]+ \w+ of [\d.]+ KiB`)
	if line, _ := bufio.NewReader(master).ReadString('\n'); !progress.MatchString(line) || progress.MatchString(log.String()) {
		t.Errorf("want progress only on the terminal, which shows %q; the log has %q", line, log.String())
	}

	group := regexp.MustCompile(`map m \((\w+)\)`).FindStringSubmatch(log.String())[1]
	hasDir := func() bool {
		all, _ := filepath.Glob(filepath.Join(n.dir, "data", "store", "images", group+"*"))
		return len(all) > 0
	}
	n.run("collection delete NET map m")
	n.Expect(`removed a deleted collection`)
	if hasDir() {
		t.Error("the deleted collection has left its directory")
	}
}

// restoreOnSmallHost backs up and stops a node, and restores it under a limit that leaves about 15 MiB for data.
func (n *filledNode) restoreOnSmallHost(warning string) {
	n.run("backup NET saved")
	n.Signal(syscall.SIGTERM)
	n.Finish()
	if text := n.run("restore saved --data large", "MOSAIK_MEMORY_LIMIT=256MiB"); strings.Contains(text, "memory") {
		n.t.Errorf("a restore that fits has printed:\n%s", text)
	}
	text := n.run("restore saved --data small", smallLimit)
	if !regexp.MustCompile("warning: map m: " + warning + "; the memory limit of 32 MiB").MatchString(text) {
		n.t.Errorf("want a warning with the size and the limit:\n%s", text)
	}
}

const smallLimit = "MOSAIK_MEMORY_LIMIT=32MiB"

// The restore and the node report that the data exceeds the limit, and both continue.
func TestRestoreOnSmallHost(t *testing.T) {
	tier.Need(t, tier.Long, "it waits for several bootstraps in real time")
	t.Parallel()
	n := startFilledNode(t, 250, 100_000)
	n.restoreOnSmallHost("the restored data reaches 24 MiB")
	node := proctest.Start(t, n.command("node NET --members 1 --data small", smallLimit), proctest.MergeStderr())
	node.Expect(`does not fit into the free memory.*size="24 MiB" memory_limit="32 MiB"`)
	n.run("map get NET m 0")
}

// The restore stops loading a collection whose backup fits into the memory, but whose state does not.
func TestRestoreOfSmallElementsOnSmallHost(t *testing.T) {
	tier.Need(t, tier.Long, "it imports many entries")
	t.Parallel()
	startFilledNode(t, 500_000, 1).restoreOnSmallHost(`the first .* of its backup expand to more than the free memory`)
}
