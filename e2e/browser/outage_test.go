package browser

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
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

// A voter that stays away while the other nodes restart remains one problem, and keeps its name, address and directory.
func TestMissingVoterOutlastsRestarts(t *testing.T) {
	tier.Need(t, tier.CI, "it builds and runs the command")
	browser, dir := openBrowser(t), t.TempDir()
	program := filepath.Join(dir, "mosaik")
	check(build.Programs(program, nil, "./cmd/mosaik"))
	nodes, urls := make(map[string]*proctest.Process), make(map[string]string)
	start := func(names ...string) {
		for _, name := range names {
			address := cmp.Or(must(url.Parse(urls[name])).Host, "127.0.0.1:0")
			cmd := exec.Command(program, "node", t.Name(), "--name", name, "--data", filepath.Join(dir, name), "--members", "3", "--map", "prices", "--http", address)
			nodes[name] = proctest.Start(t, cmd, proctest.MergeStderr())
			urls[name] = nodes[name].Expect(`serving the page and the API.* url=(\S+)`)[1]
		}
	}
	stop := func(name string) {
		nodes[name].Signal(syscall.SIGTERM) // The node leaves the catalog at once, as it does five minutes after a crash.
		check(nodes[name].Wait())
	}
	start("n1", "n2", "n3")
	page := browser.open(urls["n1"])
	page.wait("three voters with stores", "document.querySelector('.pips')?.textContent === '3' && document.querySelectorAll('[aria-label=Storage] tbody tr').length === 3")
	page.shows("No problems")

	stop("n1")
	page.shows("No connection since .*: n1 does not respond[^]*The current state is unknown")
	page.wait("links to the other pages", fmt.Sprintf("[...document.querySelectorAll('#lost a')].map((a) => a.href).join() === %q", urls["n2"]+","+urls["n3"]))
	page.photograph("server-lost")
	stop("n3")
	stop("n2")
	start("n1", "n2")
	check(page.eval("window.old = true", nil))
	page.must("Page.reload", object{}, nil)
	// This problem has a longer grace period than the notes about addresses.
	const headline = "[...document.querySelectorAll('.problem h3 a')].find((e) => e.textContent === 'n3 does not respond')"
	page.wait("the missing voter", "!window.old && "+headline)
	if text := page.text(); strings.Contains(text, "configured address") {
		t.Errorf("the page reports an address that nobody has configured:\n%s", text)
	}
	page.wait("the link to the node", clicked(headline))
	page.wait("the address and the directory", fmt.Sprintf("[%q, %q].every((text) => document.querySelector('[aria-label=About]')?.innerText.includes(text))", urls["n3"], filepath.Join(dir, "n3")))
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
