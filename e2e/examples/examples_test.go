package examples

import (
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
)

// The demo survives the loss of its leader.
func TestDemo(t *testing.T) {
	out := newHost(t).run("demo", "-plain", "-load", "500ms")
	for _, want := range []string{"all 5 see each other", "kill -9 ", " leads now", "Every acknowledged command is in the group, once"} {
		if !strings.Contains(out, want) {
			t.Errorf("the output lacks %q:\n%s", want, out)
		}
	}
}

// The bank loses no transfer, both in a fresh run and in a run that reuses the stores.
func TestBankLosesNoTransfer(t *testing.T) {
	h, dir := newHost(t), t.TempDir()
	verdict := regexp.MustCompile(`(?s)^three nodes are online, .*\nkilled node \d; .*` +
		`transfers acknowledged: [1-9]\d*, all of them in the books, once\n.*\n` +
		`all three nodes have the same books, and they add up to 20000\n$`)
	for range 2 {
		if out := h.run("bank", "-for", "4s", "-dir", dir); !verdict.MatchString(out) {
			t.Fatalf("unexpected output:\n%s", out)
		}
	}
}

// A user who joins the chat later sees the earlier messages and the other users.
func TestChat(t *testing.T) {
	h := newHost(t)
	ann := h.start("chat", "-name", "ann")
	ann.Send("hello")
	ann.Expect("ann: hello")
	bob := h.start("chat", "-name", "bob")
	bob.Expect("ann: hello")
	bob.Send("hi ann")
	ann.Expect("bob: hi ann")
	ann.Send("/who")
	ann.Expect("here: bob")
	ann.CloseInput()
	bob.CloseInput()
	ann.Finish()
	bob.Finish()
}

// Input in one terminal appears in all terminals, even after one of them has exited.
func TestCounterIsShared(t *testing.T) {
	h := newHost(t)
	a, b, c := h.start("counter", "sums"), h.start("counter", "sums"), h.start("counter", "sums")
	expect(`^online, members: \d`, a, b, c)
	a.Send("+3")
	expect(`^= 3 `, a, b, c)
	b.Send("-1")
	b.Send("twelve")
	b.Expect(`error: "twelve" is not a number`)
	expect(`^= 2 `, a, c)
	b.CloseInput()
	b.Finish()
	c.Send("+40")
	a.Expect(`^= 42 `)
	a.Send("")
	a.Expect(`^= 42 .*strong read`)
}

// Each killed leader has exactly one successor, and a killed node never leads again.
func TestEachKilledLeaderHasOneSuccessor(t *testing.T) {
	const deaths = 2
	out := newHost(t).run("election")
	first := regexp.MustCompile(`(?m)^(\w+) leads$`).FindStringSubmatch(out)
	turns := regexp.MustCompile(`(?m)^(\w+) was killed; (\w+) leads, all survivors agreed after`).FindAllStringSubmatch(out, -1)
	if first == nil || len(turns) != deaths {
		t.Fatalf("unexpected output:\n%s", out)
	}
	leader, dead := first[1], make(map[string]bool)
	for _, turn := range turns {
		dead[leader] = true
		if turn[1] != leader || dead[turn[2]] {
			t.Errorf("wrong successor of leader %s:\n%s", leader, out)
		}
		leader = turn[2]
	}
}

// All processes see each addition. A process that starts later continues from the same sum, even after the first
// process has exited.
func TestTheSumIsShared(t *testing.T) {
	h := newHost(t)
	a, b := h.start("statemachine"), h.start("statemachine")
	expect(`^sum: 6  commands: 2 `, a, b)
	c := h.start("statemachine")
	expect(`^sum: 9  commands: 3 `, a, b, c)
	a.Signal(syscall.SIGTERM)
	a.Finish()
	expect(`^sum: 12  commands: 4 `, b, c, h.start("statemachine"))
}

// Each price that a consumer subscribes to is either received or replaced, and every consumer ends with the last price of
// each of its symbols.
func TestPricesAddUp(t *testing.T) {
	const count = 1000 + 500 // per symbol, from both feeds
	out := newHost(t).run("prices")
	number := func(s string) int {
		n, _ := strconv.Atoi(s)
		return n
	}
	if !strings.HasPrefix(out, "a feed has stopped\nthe exchange published 3000 prices\n") {
		t.Error("the first lines do not report the stopped feed and the number of published prices")
	}
	lines := regexp.MustCompile(`(?m)^(.{12}) +(\d+) received, +(\d+) replaced, last prices map\[(.*)\]$`).FindAllStringSubmatch(out, -1)
	if len(lines) != 3 {
		t.Fatalf("%d consumers", len(lines))
	}
	last := []string{"BTC:100999", "ETH:100999", "SOL:100999"}
	for i, want := range []struct {
		name    string
		symbols int
		slow    bool
	}{{"everything", 3, false}, {"ETH and BTC", 2, false}, {"slow", 3, true}} {
		l := lines[i]
		received, replaced := number(l[2]), number(l[3])
		if l[4] != strings.Join(last[:want.symbols], " ") {
			t.Errorf("%s ended with %s", want.name, l[4])
		}
		if strings.TrimSpace(l[1]) != want.name || received+replaced != want.symbols*count {
			t.Errorf("%q received %d of %d, and %d were replaced", l[1], received, want.symbols*count, replaced)
		}
		if want.slow && replaced == 0 {
			t.Error("no price of the slow consumer was replaced")
		}
	}
}

// A receiver that runs the expected program gets messages, and the sender reports why it rejects another receiver.
// Every line states that the proof is fake.
func TestOnlyAttestedNodesReceive(t *testing.T) {
	h := newHost(t)
	sender, good, bad := h.start("proven", "-send"), h.start("proven", "-program", "proven 1"), h.start("proven", "-program", "changed")
	good.Expect(`^\[fake proof\] received message \d+$`)
	sender.Expect(`^\[fake proof\] rejected .*program differs`)
	bad.Expect(`^\[fake proof\] node \w+ waits for messages$`)
	for _, p := range []*proctest.Process{sender, good, bad} {
		select {
		case <-p.Exited():
			t.Errorf("a process exited before it was interrupted:\n%s", p.Output())
		default:
		}
		p.Signal(os.Interrupt)
		p.Finish()
	}
	if strings.Contains(bad.Output(), "received") {
		t.Errorf("the changed program printed:\n%s", bad.Output())
	}
}

// A client gets exactly its rate limit in each second, summed over all nodes.
func TestRateLimit(t *testing.T) {
	out := newHost(t).run("ratelimit")
	seconds := regexp.MustCompile(`second \d+: (\d+) calls on three nodes, (\d+) passed`).FindAllStringSubmatch(out, -1)
	if len(seconds) == 0 {
		t.Fatalf("unexpected output:\n%s", out)
	}
	for _, m := range seconds {
		calls, _ := strconv.Atoi(m[1])
		passed, _ := strconv.Atoi(m[2])
		if want := min(calls, 100); passed != want { // A busy host may make fewer calls than the limit.
			t.Errorf("%s, want %d", m[0], want)
		}
	}
}

// Each process counts itself, and all show the count.
func TestVisitsAreShared(t *testing.T) {
	h := newHost(t)
	a := h.start("visits")
	a.Expect(`^home 1$`)
	expect(`^home 2$`, a, h.start("visits"))
}

// Every job is done once, although a worker is killed while it holds jobs.
func TestJobsAreDone(t *testing.T) {
	out := newHost(t).run("workers")
	if !regexp.MustCompile(`(?m)^ann did [1-9]\d* jobs$`).MatchString(out) || !strings.HasSuffix(out, "100 of 100 are done\n") {
		t.Errorf("unexpected output:\n%s", out)
	}
}

// The instances of the registry see each other, and the second one leads after the first has stopped.
func TestRegistry(t *testing.T) {
	h := newHost(t)
	server := exec.Command("mosaik", "node", "example registry", "--in-memory", "--members", "1", "--map", "services")
	server.Env = h.command("").Env
	proctest.Start(t, server)
	first := h.start("registry", "a:80")
	first.Expect("^leading with")
	second := h.start("registry", "b:80")
	second.Expect(`^instances: map\[api/a:80:a:80 api/b:80:b:80\]$`)
	first.Signal(syscall.SIGTERM)
	first.Finish()
	second.Expect("^leading with")
}
