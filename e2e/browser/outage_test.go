package browser

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/e2e/internal/build"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// The page of "mosaik web" reports a voter that has left the network as one problem, and its link signs the browser in.
func TestCommandShowsMissingVoter(t *testing.T) {
	tier.Need(t, tier.CI, "it builds and runs the command")
	browser, dir := openBrowser(t), t.TempDir()
	program := filepath.Join(dir, "mosaik")
	check(build.Programs(program, nil, "./cmd/mosaik"))
	start := func(command string, args ...string) *proctest.Process {
		cmd := exec.Command(program, append([]string{command, t.Name(), "--http", "127.0.0.1:0"}, args...)...)
		cmd.Env = append(os.Environ(), "MOSAIK_SECRET=the-secret-of-this-test-network")
		return proctest.Start(t, cmd, proctest.MergeStderr())
	}
	var last *proctest.Process
	for _, name := range []string{"db1", "db2", "db3"} {
		last = start("node", "--name", name, "--data", filepath.Join(dir, name), "--members", "3", "--map", "prices", "--queue", "mails", "--allow-local-users")
	}
	address := last.Expect(`serving the page and the API.* url=(\S+)`)[1]
	page := browser.open(start("web").Expect(`^http\S+token=\S+`)[0])
	page.shows("Full access")
	page.wait("two groups with three voters", "[...document.querySelectorAll('.pips')].map((e) => e.textContent).join() === '3,3'")
	page.wait("three stores", "document.querySelectorAll('[aria-label=Storage] tbody tr').length === 3")

	last.Signal(syscall.SIGTERM) // The node leaves the catalog at once, as it does five minutes after a crash.
	// A busy host adds and removes other problems at any time.
	const headlines = "[...document.querySelectorAll('.problem h3 a')].filter((e) => e.textContent.includes('db3'))"
	const oneProblem = headlines + ".map((e) => e.textContent).join() === 'db3 does not respond'"
	page.wait("one problem", oneProblem+" && document.body.innerText.includes('3 of 4 up')")
	page.photograph("outage")
	page.wait("the link to the node", oneProblem+" && "+clicked(headlines+"[0]"))
	page.wait("the address and the directory", fmt.Sprintf("[%q, %q].every((text) => document.querySelector('[aria-label=About]')?.innerText.includes(text))", address, filepath.Join(dir, "db3")))
	page.photograph("outage-node")
	page.expectClean()
	page.signOut()
	page.showsLogin("")
}

// The advice about dead letters leads to the failed jobs, and messages do not name Go packages.
func TestAdviceIsForOperators(t *testing.T) {
	c := openConsole(t)
	q := must(collections.NewPriorityQueue[int, string, string](c.net, "mails"))
	must(q.SetPolicy(t.Context(), collections.JobPolicy{MaxAttempts: 1}))
	must(q.Push(t.Context(), 1, "alice", "hello"))
	check(must(q.Take(t.Context(), time.Hour)).Fail(t.Context(), errors.New("no route")))
	must(q.Push(t.Context(), 1, "bob", "hello"))
	page := c.signIn("")
	page.shows(`mosaik queue jobs \S+ mails --state failed[^]*Failed jobs of mails`)
	page.photograph("advice")
	page.wait("the link to the failed jobs", clicked("document.querySelector('.todo a')"))
	page.lists("Jobs", "alice")

	var got string
	check(page.eval(`import(new URL('page/format.js', location)).then((m) => m.withoutPackages('collections: groups: not applied: codec: key "a: web: b"'))`, &got))
	if want := `not applied: key "a: web: b"`; got != want {
		t.Errorf("got the message %q, want %q", got, want)
	}
}
