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

// pagesDir is the directory of the manual.
const pagesDir = "../../docs"

// stepTimeout limits how long a command is retried. It allows for a loaded host.
const stepTimeout = time.Minute

// TestPages runs the commands of each page in order, each on the host that its prompt names, and compares the output
// with the page. "..." matches any text. A command is retried until it succeeds and its output matches.
func TestPages(t *testing.T) {
	if !netlab.Private() {
		tier.Unavailable(t, "network namespaces are not available")
	}
	pages, err := filepath.Glob(filepath.Join(pagesDir, "*", "*.md"))
	if err != nil || len(pages) == 0 {
		t.Fatal("no pages", err)
	}
	bin := buildPrograms(t)
	t.Run("systemd", func(t *testing.T) {
		t.Parallel()
		testUnits(t, bin)
	})
	t.Run("README", func(t *testing.T) {
		t.Parallel()
		steps := parseSteps(string(must(os.ReadFile(filepath.Join(build.Root(), "README.md")))))
		last := &steps[len(steps)-1] // It runs until it is interrupted.
		last.command, last.output = "grep -m1 -x 'home 2' <("+last.command+" 2>>.log </dev/null)", []string{"home 2"}
		runSteps(t, bin, append(steps, step{host: 0, command: "mosaik status my-network", output: []string{"..."}}), nil)
	})
	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		steps := parseSteps(string(text))
		if len(steps) == 0 {
			continue
		}
		t.Run(strings.TrimSuffix(filepath.Base(page), ".md"), func(t *testing.T) {
			t.Parallel()
			runSteps(t, bin, steps, fileBlock.FindAllStringSubmatch(string(text), -1))
		})
	}
}

// step is one command of a page, with its expected output.
type step struct {
	host    int // zero-based
	command string
	output  []string
}

var (
	consoleBlock = regexp.MustCompile("(?s)```console\n(.*?)```")
	fileBlock    = regexp.MustCompile("(?s)```(?:python|nginx)\n(# (\\w+\\.\\w+)\n.*?)```") // a file that starts with its name
	prompt       = regexp.MustCompile(`^host([1-9])\$ (.*)$`)
)

// parseSteps extracts the steps from the console blocks of a page.
func parseSteps(page string) (steps []step) {
	for _, block := range consoleBlock.FindAllStringSubmatch(page, -1) {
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

const (
	// scpScript implements "scp FILE... HOST:". The directories of the hosts are siblings.
	scpScript = "#!/bin/bash\ntarget=${!#}\nexec cp \"${@:1:$#-1}\" \"../${target%:}\"\n"

	// nginxScript runs the real nginx without switching to another user, which a user namespace does not have.
	nginxScript = "#!/bin/sh\nPATH=${PATH#*:} exec nginx -g 'user root; master_process off;' \"$@\"\n"
)

// buildPrograms builds the programs that the pages use and returns their directory.
func buildPrograms(t *testing.T) string {
	t.Helper()
	bin := t.TempDir()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	err = errors.Join(
		os.Symlink(self, filepath.Join(bin, "curl")), // see TestMain
		os.WriteFile(filepath.Join(bin, "scp"), []byte(scpScript), 0o755),
		os.WriteFile(filepath.Join(bin, "nginx"), []byte(nginxScript), 0o755),
		build.Programs(bin, pagePrograms(t), "./cmd/mosaik", "./examples/pricebook", "./examples/theater", "./examples/shop", "./examples/visits"),
		build.Programs(filepath.Join(bin, "pricebook2"), changedPricebook(t), "./examples/pricebook"))
	if err != nil {
		t.Fatal(err)
	}
	return bin
}

var programBlock = regexp.MustCompile("(?s)```go\n// main.go\n(.*?)```")

// pagePrograms returns a build overlay that places each program listed on a page in a separate directory.
func pagePrograms(t *testing.T) map[string]string {
	t.Helper()
	replace := make(map[string]string)
	for page, name := range map[string]string{"start/service.md": "theater", "guide/clients.md": "shop"} {
		found := programBlock.FindSubmatch(must(os.ReadFile(filepath.Join(pagesDir, page))))
		if found == nil {
			t.Fatalf("%s has no program", page)
		}
		replace[filepath.Join("examples", name, "main.go")] = string(found[1])
	}
	return replace
}

var (
	shellBlock = regexp.MustCompile("(?s)```sh\n(.*?)```")
	diffBlock  = regexp.MustCompile("(?s)```diff\n(.*?)```")
)

// changedPricebook applies the edits in change.md to the pricebook example, and returns the result as a build overlay.
func changedPricebook(t *testing.T) map[string]string {
	t.Helper()
	page, err := os.ReadFile(filepath.Join(pagesDir, "guide/change.md"))
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for _, name := range []string{"book.go", "main.go"} {
		if err := os.WriteFile(filepath.Join(dir, name), must(os.ReadFile(filepath.Join(build.Root(), "examples/pricebook", name))), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, m := range shellBlock.FindAllStringSubmatch(string(page), -1) {
		cmd := exec.Command("sh", "-ec", m[1])
		cmd.Dir = dir
		proctest.MustRun(t, cmd)
	}
	for _, m := range diffBlock.FindAllStringSubmatch(string(page), -1) {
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

// runSteps runs the steps of one page on a new set of hosts, each of which has the files that the page lists.
func runSteps(t *testing.T, bin string, steps []step, files [][]string) {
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
	parent := t.TempDir()
	for i := range hosts {
		hosts[i] = newShell(t, net, i, parent, bin, names.String())
		for _, file := range files {
			if err := os.WriteFile(filepath.Join(hosts[i].dir, file[2]), []byte(file[1]), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, s := range steps {
		hosts[s.host].run(s)
	}
}

// shell is a bash process on one host.
type shell struct {
	t        *testing.T
	name     string
	dir      string
	bash     *proctest.Process
	commands int
}

func newShell(t *testing.T, net *netlab.Network, i int, parent, bin, names string) *shell {
	t.Helper()
	s := &shell{t: t, name: fmt.Sprintf("host%d", i+1)}
	s.dir = filepath.Join(parent, s.name)
	if err := errors.Join(os.Mkdir(s.dir, 0o700), os.WriteFile(filepath.Join(s.dir, ".hosts"), []byte(names), 0o644)); err != nil {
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

// run retries a command until it succeeds and its output matches the page.
func (s *shell) run(st step) {
	s.t.Helper()
	for deadline := time.Now().Add(stepTimeout); ; time.Sleep(100 * time.Millisecond) {
		output, ok := s.runOnce(st.command)
		if ok && matchesPage(output, st.output) {
			return
		}
		if time.Now().After(deadline) {
			s.t.Fatalf("%s$ %s\nprinted (exit code zero: %v)\n%s\nbut the page shows\n%s",
				s.name, st.command, ok, strings.Join(output, "\n"), strings.Join(st.output, "\n"))
		}
	}
}

// jobNotice matches the message that bash prints when a background process is killed.
var jobNotice = regexp.MustCompile(`^bash: line \d+: +\d+ (Killed|Terminated) `)

// runOnce runs a command once. The output of background processes goes to a log file.
func (s *shell) runOnce(command string) (output []string, ok bool) {
	s.t.Helper()
	if background, found := strings.CutSuffix(command, "&"); found {
		command = background + " >>.log 2>&1 </dev/null &"
	}
	s.commands++
	marker := fmt.Sprintf("-- end of %d: ", s.commands)
	s.bash.Send(fmt.Sprintf("%s\ncode=$?; echo; echo '%s'$code", command, marker))
	for {
		line := s.bash.Next()
		if code, found := strings.CutPrefix(line, marker); found {
			for len(output) > 0 && output[len(output)-1] == "" {
				output = output[:len(output)-1]
			}
			return output, code == "0"
		}
		if !jobNotice.MatchString(line) {
			output = append(output, line)
		}
	}
}

// volatile matches the parts of the output that vary between runs: ids, times, roles and column widths.
var volatile = regexp.MustCompile(`[0-9a-f]{10,}|[0-9]+:[0-9]+:[0-9]+|leader|follower| +`)

// matchesPage reports whether a command's output matches the lines on the page.
func matchesPage(output, page []string) bool {
	var wildcards []string
	pattern := regexp.QuoteMeta(volatile.ReplaceAllStringFunc(strings.Join(page, "\n"), func(found string) string {
		switch {
		case found == "leader" || found == "follower":
			wildcards = append(wildcards, "(leader|follower)") // but not a learner
		case strings.TrimSpace(found) == "":
			wildcards = append(wildcards, " +")
		default:
			wildcards = append(wildcards, "[0-9a-f:]+")
		}
		return "\x00"
	}))
	for _, m := range wildcards {
		pattern = strings.Replace(pattern, "\x00", m, 1)
	}
	pattern = strings.ReplaceAll(pattern, `\.\.\.`, `(?s:.*)`)
	return regexp.MustCompile("^" + pattern + "$").MatchString(strings.Join(output, "\n"))
}
