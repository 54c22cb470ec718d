//go:build linux

package howto

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/e2e/internal/build"
	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// howto is where the pages are whose commands these tests run.
const howto = "../../docs/howto"

// readerPatience bounds how long a command may take until it prints what the page says, on a busy machine.
const readerPatience = time.Minute

// Every page does what it says: its commands run in the order of the page, each on the host that its prompt names, and
// print what the page shows. "..." stands for any text. A command is repeated until it does, as a reader would.
func TestPages(t *testing.T) {
	if !netlab.Private() {
		tier.Unavailable(t, "network namespaces are not available")
	}
	pages, err := filepath.Glob(filepath.Join(howto, "*.md"))
	if err != nil || len(pages) == 0 {
		t.Fatal("no pages", err)
	}
	bin := programs(t)
	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		steps := parse(string(text))
		if len(steps) == 0 {
			continue
		}
		t.Run(strings.TrimSuffix(filepath.Base(page), ".md"), func(t *testing.T) {
			t.Parallel()
			play(t, bin, steps)
		})
	}
}

// step is one command of a page.
type step struct {
	host    int // from 0
	command string
	output  []string
}

var (
	console = regexp.MustCompile("(?s)```console\n(.*?)```")
	prompt  = regexp.MustCompile(`^host([1-9])\$ (.*)$`)
)

// parse finds the commands of a page.
func parse(page string) (steps []step) {
	for _, block := range console.FindAllStringSubmatch(page, -1) {
		for line := range strings.Lines(block[1]) {
			line = strings.TrimSuffix(line, "\n")
			if m := prompt.FindStringSubmatch(line); m != nil {
				steps = append(steps, step{host: int(m[1][0] - '1'), command: m[2]})
			} else if len(steps) > 0 {
				last := &steps[len(steps)-1]
				last.output = append(last.output, line)
			}
		}
	}
	return steps
}

// programs makes a directory with the commands that the pages use.
func programs(t *testing.T) string {
	t.Helper()
	bin := t.TempDir()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	err = errors.Join(
		os.Symlink(self, filepath.Join(bin, "curl")), // see TestMain
		build.Programs(bin, written(t), "./cmd/mosaik", "./examples/pricebook", "./examples/theatre", "./examples/shop"),
		build.Programs(filepath.Join(bin, "pricebook2"), changed(t), "./examples/pricebook"))
	if err != nil {
		t.Fatal(err)
	}
	return bin
}

var program = regexp.MustCompile("(?s)```go\n// main.go\n(.*?)```")

// written returns the overlay that has the programs of pages, each in a directory of its own.
func written(t *testing.T) map[string]string {
	t.Helper()
	replace := make(map[string]string)
	for page, name := range map[string]string{"service.md": "theatre", "servers-and-workers.md": "shop"} {
		found := program.FindSubmatch(must(os.ReadFile(filepath.Join(howto, page))))
		if found == nil {
			t.Fatalf("%s has no program", page)
		}
		replace[filepath.Join("examples", name, "main.go")] = string(found[1])
	}
	return replace
}

var (
	shellCommand = regexp.MustCompile("(?s)```sh\n(.*?)```")
	diff         = regexp.MustCompile("(?s)```diff\n(.*?)```")
)

// changed makes the changes of the page that changes the program, and returns the overlay for go build.
func changed(t *testing.T) map[string]string {
	t.Helper()
	page, err := os.ReadFile(filepath.Join(howto, "change.md"))
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for _, name := range []string{"book.go", "main.go"} {
		if err := os.WriteFile(filepath.Join(dir, name), must(os.ReadFile(filepath.Join(build.Root(), "examples/pricebook", name))), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, m := range shellCommand.FindAllStringSubmatch(string(page), -1) {
		cmd := exec.Command("sh", "-ec", m[1])
		cmd.Dir = dir
		proctest.MustRun(t, cmd)
	}
	for _, m := range diff.FindAllStringSubmatch(string(page), -1) {
		for _, hunk := range strings.Split(m[1], "--- ")[1:] {
			name, lines, _ := strings.Cut(hunk, "\n")
			name = filepath.Join(dir, name)
			text := string(must(os.ReadFile(name)))
			var before, after strings.Builder
			for line := range strings.Lines(lines) {
				if line[0] != '+' {
					before.WriteString(line[1:])
				}
				if line[0] != '-' {
					after.WriteString(line[1:])
				}
			}
			if strings.Count(text, before.String()) != 1 {
				t.Fatalf("%s does not have the lines that the page changes:\n%s", name, before.String())
			}
			if err := os.WriteFile(name, []byte(strings.Replace(text, before.String(), after.String(), 1)), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	replace := make(map[string]string)
	for _, file := range must(filepath.Glob(filepath.Join(dir, "*.go"))) {
		replace[filepath.Join("examples/pricebook", filepath.Base(file))] = string(must(os.ReadFile(file)))
	}
	return replace
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// play runs the steps of one page on hosts of their own.
func play(t *testing.T, bin string, steps []step) {
	count := 0
	for _, s := range steps {
		count = max(count, s.host+1)
	}
	net, err := netlab.New(count)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(net.Close)
	var names strings.Builder
	fmt.Fprintln(&names, "127.0.0.1 localhost")
	for i := range count {
		fmt.Fprintf(&names, "%s host%d\n", net.Addr(i), i+1)
	}
	hosts := make([]*shell, count)
	for i := range hosts {
		hosts[i] = newShell(t, net, i, bin, names.String())
	}
	for _, s := range steps {
		hosts[s.host].run(s)
	}
}

// shell is a terminal on a host.
type shell struct {
	t     *testing.T
	name  string
	dir   string
	bash  *proctest.Process
	turns int
}

func newShell(t *testing.T, net *netlab.Network, i int, bin, names string) *shell {
	t.Helper()
	s := &shell{t: t, name: fmt.Sprintf("host%d", i+1), dir: t.TempDir()}
	if err := os.WriteFile(filepath.Join(s.dir, ".hosts"), []byte(names), 0o644); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("sh", "-c", "mount -t proc proc /proc && mount --bind .hosts /etc/hosts && echo "+s.name+" >/proc/sys/kernel/hostname && exec bash")
	cmd.Dir = s.dir
	cmd.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"), "MOSAIK_REGISTRY="+filepath.Join(s.dir, ".registry"), "GOMAXPROCS=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWPID | syscall.CLONE_NEWUTS, Setpgid: true}
	s.bash = proctest.Start(t, cmd, proctest.MergeStderr(), proctest.Via(func(start func() error) error { return net.Inside(i, start) }))
	t.Cleanup(func() {
		s.bash.Kill() // The shell is the first process of its PID namespace, so all others are killed with it.
		if log, _ := os.ReadFile(filepath.Join(s.dir, ".log")); t.Failed() {
			t.Logf("%s printed in the background:\n%s", s.name, log)
		}
	})
	return s
}

// run repeats a command until it ends well and prints what the page shows.
func (s *shell) run(do step) {
	s.t.Helper()
	for deadline := time.Now().Add(readerPatience); ; time.Sleep(100 * time.Millisecond) {
		output, ok := s.enter(do.command)
		if ok && fits(output, do.output) {
			return
		}
		if time.Now().After(deadline) {
			s.t.Fatalf("%s$ %s\nprinted (exit code zero: %v)\n%s\nthe page says\n%s",
				s.name, do.command, ok, strings.Join(output, "\n"), strings.Join(do.output, "\n"))
		}
	}
}

// ended is what a shell says when a process in its background ends.
var ended = regexp.MustCompile(`^bash: line \d+: +\d+ (Killed|Terminated) `)

// enter runs a command once. What processes in the background print goes to a file.
func (s *shell) enter(command string) (output []string, ok bool) {
	s.t.Helper()
	if background, found := strings.CutSuffix(command, "&"); found {
		command = background + " >>.log 2>&1 </dev/null &"
	}
	s.turns++
	end := fmt.Sprintf("-- end of %d: ", s.turns)
	s.bash.Send(fmt.Sprintf("%s\ncode=$?; echo; echo '%s'$code", command, end))
	for {
		line := s.bash.Next()
		if code, found := strings.CutPrefix(line, end); found {
			for len(output) > 0 && output[len(output)-1] == "" {
				output = output[:len(output)-1]
			}
			return output, code == "0"
		}
		if !ended.MatchString(line) {
			output = append(output, line)
		}
	}
}

// differs is what is another at each run: ids, times, who leads, and the width of columns.
var differs = regexp.MustCompile(`[0-9a-f]{10,}|[0-9]+:[0-9]+:[0-9]+|leader|follower| +`)

// fits reports whether a command printed what a page shows.
func fits(output, page []string) bool {
	var marks []string
	pattern := regexp.QuoteMeta(differs.ReplaceAllStringFunc(strings.Join(page, "\n"), func(found string) string {
		switch {
		case found == "leader" || found == "follower":
			marks = append(marks, "(leader|follower)") // but not a learner
		case strings.TrimSpace(found) == "":
			marks = append(marks, " +")
		default:
			marks = append(marks, "[0-9a-f:]+")
		}
		return "\x00"
	}))
	for _, m := range marks {
		pattern = strings.Replace(pattern, "\x00", m, 1)
	}
	pattern = strings.ReplaceAll(pattern, `\.\.\.`, `(?s:.*)`)
	return regexp.MustCompile("^" + pattern + "$").MatchString(strings.Join(output, "\n"))
}
