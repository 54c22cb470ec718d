package clients

import (
	"encoding/json"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

var (
	modelFirst    = flag.Uint64("model.first", 1, "first seed of TestModel")
	modelSeeds    = flag.Uint64("model.seeds", 5, "number of seeds of TestModel for each client")
	modelClusters = flag.Int("model.clusters", 1, "number of clusters that run the seeds of each client in parallel")
	modelClients  = flag.String("model.clients", "../../web/clients", "directory with the mosaik.py and mosaik.mjs that TestModel checks")
)

const (
	modelDescriptors = 1024
	modelFloodSize   = 1100 // more waits than descriptors
	modelTick        = 100 * time.Millisecond
	modelSeedTimeout = 5 * time.Minute
)

// modelCollections lists the collections of a cluster. A seed has at most one step of each kind, and concurrent steps
// share only the map and the keyed lock, in which each step has its own keys.
var modelCollections = []string{
	"map data", "keyedlock keys", "lock contend", "lock abandon", "lock flood", "log appends", "log cursor", "log outage",
	"log workers", "queue claim", "queue pool", "queue flood0", "queue flood1", "queue idle", "queue busy",
	"queue polls", "log invalid", "log large", "queue large", "log forks",
}

// modelStep is one activity of a script. The functions with the names of the kinds document the fields.
type modelStep struct {
	Kind    string    `json:"kind"`
	Variant string    `json:"variant"`
	Cancel  string    `json:"cancel"` // how Python cancels a call: "task", "timeout", "anyio" or "interrupt"
	Start   float64   `json:"start"`  // in seconds, like the delays
	Delays  []float64 `json:"delays"` // one for each round or task
}

// modelPlan is what a script does for one seed. The steps run concurrently, during the flood if there is one. The steps
// of the outage follow, also concurrently.
type modelPlan struct {
	Seed      uint64      `json:"seed"`
	Mode      string      `json:"mode"` // "asyncio", "anyio", "blocking" or "signal"
	Flood     []modelStep `json:"flood"`
	FloodSize int         `json:"floodSize"`
	Steps     []modelStep `json:"steps"`
	Outage    []modelStep `json:"outage"`
	Proxy     string      `json:"proxy"`  // the URL of the modelProxy
	Gevent    string      `json:"gevent"` // a Python interpreter that has gevent

	fault    syscall.Signal // is sent to all nodes but the survivor
	survivor int
}

// newModelPlan derives a plan from a seed. The modes, floods and outages take turns, so that 105 consecutive seeds have
// every combination. Everything else is random.
func newModelPlan(c client, seed uint64) modelPlan {
	r := rand.New(rand.NewPCG(seed, 0))
	pick := func(options ...string) string { return options[r.IntN(len(options))] }
	p := modelPlan{Seed: seed, Mode: "signal", FloodSize: modelFloodSize, Flood: []modelStep{}, Outage: []modelStep{}}
	if c == python {
		p.Mode = []string{"asyncio", "anyio", "blocking"}[seed%3]
	}
	step := func(kind string, rounds int, variants ...string) modelStep {
		s := modelStep{Kind: kind, Start: float64(r.IntN(500)) / 1000}
		s.Cancel = map[string]string{"asyncio": pick("task", "timeout"), "anyio": "anyio", "blocking": "interrupt"}[p.Mode]
		if len(variants) > 0 {
			s.Variant = pick(variants...)
		}
		for range rounds/2 + 1 + r.IntN(rounds/2+1) {
			// The delays range from 0.2 ms to 100 ms on a logarithmic scale, because most races last only one request.
			s.Delays = append(s.Delays, math.Round(2*math.Pow(500, r.Float64()))/1e4)
		}
		return s
	}
	some := func(steps ...modelStep) []modelStep {
		r.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
		return steps[:len(steps)-r.IntN(len(steps)/2)]
	}
	p.Steps = some(
		step("writes", 8),
		step("appends", 6),
		step("subscription", 6),
		step("contend", 4, "plain", "keyed", "shared"),
		step("abandon", 10, "plain", "keyed", "shared"),
		step("claim", 6, "take", "take", "pool"),
		step("pool", 10),
		step("cursor", 6, "stop", "cancel"),
		step("workers", 24, "ordered", "unordered"),
	)

	ending := pick("cancel", "cancel", "expire")
	if p.Mode == "blocking" {
		ending = "expire" // Only the main thread can be interrupted.
	}
	floods := []string{"flood_lock", "flood_keys", "flood_jobs", "flood_results", "flood_pushes", "flood_key", "flood_writes"}
	flood := step(floods[seed/5%7], 20, ending)
	switch {
	case seed%5 == 0 && flood.Kind == "flood_writes":
		p.Outage = append(p.Outage, flood)
	case seed%5 == 0:
		p.Flood = append(p.Flood, flood)
		return p
	}
	// During a flood, the order of waiters is unspecified, and most waits have no poll.
	p.Steps = append(p.Steps, step("order", 0), step("long_waits", 0), step("bad_items", 2))
	// These steps need more CPU time, so they take turns.
	switch {
	case seed%5 == 1:
		p.Steps = append(p.Steps, step("large_items", 0, "queue"))
	case seed%5 == 4:
		p.Steps = append(p.Steps, step("large_items", 0, "log"))
	case seed%5 == 3 && c == python:
		p.Steps = append(p.Steps, step("fork", 0, []string{"gevent", "threads"}[seed/5%2]))
	}
	if seed%5 != 2 && len(p.Outage) == 0 {
		return p
	}

	p.fault, p.survivor = []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP}[r.IntN(2)], r.IntN(3)
	cancellations := some(
		step("outage_holder", 0), step("outage_waiter", 0), step("outage_take", 0), step("outage_cursor", 0, "cancel"),
	)
	if p.Mode == "blocking" {
		cancellations = cancellations[:1] // Each occupies the main thread.
	}
	p.Outage = slices.Concat(p.Outage, cancellations, some(
		step("outage_writes", 8), step("outage_result", 0), step("outage_pool", 0, "idle", "busy"),
		step("outage_cursor", 0, "idle", "busy"), step("outage_lease", 0),
	))
	return p
}

// name returns the name of the plan's subtest, by which -run can select seeds.
func (p modelPlan) name() string {
	name := fmt.Sprintf("%d,%s", p.Seed, p.Mode)
	for _, s := range slices.Concat(p.Flood, p.Outage) {
		if strings.HasPrefix(s.Kind, "flood") {
			name += "," + s.Kind
		}
	}
	if len(p.Outage) > 0 {
		name += ",outage"
	}
	return name
}

func (p modelPlan) String() string {
	var b strings.Builder
	for _, s := range slices.Concat(p.Flood, p.Steps, p.Outage) {
		fmt.Fprintf(&b, "%+v\n", s)
	}
	if len(p.Outage) > 0 {
		fmt.Fprintf(&b, "the outage leaves node %d, and the others get the signal %q\n", p.survivor, p.fault)
	}
	return b.String()
}

// The clients keep their four rules in random programs, and neither lose nor repeat an acknowledged write:
//
//  1. Two tasks never share a grant, a fencing token or the loss of a lease.
//  2. A call never waits for an unrelated call.
//  3. While servers respond, a cancellation releases a lock, a place among waiters or a claim within 2 s.
//  4. A stop or a timeout ends at most 3 s after the handler has returned, also without a quorum.
func TestModel(t *testing.T) {
	tier.Need(t, tier.CI, "it builds and runs the command")
	eachClient(t, func(t *testing.T, c client) {
		dir := t.TempDir()
		files, err := filepath.Glob("testdata/model*" + c.extension)
		check(t, err)
		for _, file := range append(files, filepath.Join(*modelClients, "mosaik"+c.extension)) {
			check(t, copyFile(file, dir))
		}
		var gevent string
		if c == python {
			gevent = pythonWith(t, "gevent==26.9.0")
		}
		var started atomic.Uint64
		for i := range *modelClusters {
			t.Run(fmt.Sprint("cluster", i), func(t *testing.T) {
				t.Parallel()
				var s *store
				for n := started.Add(1); n <= *modelSeeds; n = started.Add(1) {
					if s == nil {
						s = newModelStore(t)
					}
					plan := newModelPlan(c, *modelFirst+n-1)
					plan.Gevent = gevent
					if !t.Run(plan.name(), func(t *testing.T) { runModel(t, s, c, dir, plan) }) {
						for _, node := range s.nodes { // A leaked lease would fail the later seeds.
							node.Kill()
						}
						s = nil
					}
				}
			})
		}
	})
}

func newModelStore(t *testing.T) *store {
	s := newStore(t, 3, "")
	put := func(path, body string) {
		if status, text := request(t, http.MethodPut, s.nodes[0].url+"/api/"+path+"?timeout=30s", token, body); status/100 != 2 {
			t.Fatalf("put %s: %d %s", path, status, text)
		}
	}
	for _, collection := range modelCollections {
		kind, name, _ := strings.Cut(collection, " ")
		put("collections/"+kind+"/"+name, "")
		if kind == "queue" {
			put("queues/"+name+"/jobs/policy", `{"max_attempts": 1000, "backoff": "1ms", "max_backoff": "1ms", "result_ttl": "1h"}`)
		}
	}
	awaitModelStore(t, s)
	return s
}

// awaitModelStore waits until every node reaches a quorum.
func awaitModelStore(t *testing.T, s *store) {
	t.Helper()
	for _, n := range s.nodes {
		n.awaitReady()
	}
}

// runModel runs the script of one seed. The script prints requests, and gets each back when it is fulfilled.
func runModel(t *testing.T, s *store, c client, dir string, plan modelPlan) {
	var output []string
	var slowest time.Duration
	defer func() {
		if t.Failed() {
			t.Logf("seed %d has these steps:\n%v\nThe slowest control request took %v. The script's last lines are:\n%s\n\n"+
				"Repeat it with:\nMOSAIK_TIER=ci go test -C e2e -count=1 ./clients -run '^TestModel$/%s' -model.first=%d -model.seeds=1 -model.clients=%s",
				plan.Seed, plan, slowest, strings.Join(output[max(len(output)-100, 0):], "\n"), c.program, plan.Seed, *modelClients)
		}
	}()
	if len(plan.Flood) > 0 && plan.Flood[0].Kind == "flood_keys" {
		holdModelKeys(t, s, plan.Seed)
	}
	plan.Proxy = startModelProxy(t, s)
	text, err := json.Marshal(plan)
	check(t, err)
	limit := fmt.Sprintf(`ulimit -n %d && exec "$@"`, modelDescriptors)
	cmd := exec.Command("sh", "-c", limit, "sh", tier.Tool(t, c.program), "model"+c.extension, string(text))
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "MOSAIK_WEB_URL="+strings.Join(s.urls(), ","), "MOSAIK_WEB_TOKEN="+token)
	script := proctest.Start(t, cmd, proctest.MergeStderr())

	survivor := s.nodes[plan.survivor]
	others := slices.Delete(slices.Clone(s.nodes), plan.survivor, plan.survivor+1)
	quorum := true
	for deadline := time.Now().Add(modelSeedTimeout); time.Now().Before(deadline); {
		line := script.Next()
		switch line {
		case "tick":
			// The script measures its limits in ticks. So they exclude the latency of this control request, the lag of
			// the script's event loop, and the time for which the host does not run this test.
			start := time.Now()
			if quorum {
				request(t, http.MethodPut, s.nodes[rand.IntN(3)].url+"/api/maps/data?key=control&timeout=30s", token, "1")
			} else {
				request(t, http.MethodGet, survivor.url+"/api/about", token, "")
			}
			slowest = max(slowest, time.Since(start))
			time.Sleep(modelTick)
		case "lose quorum":
			quorum = false
			for _, n := range others {
				n.Signal(plan.fault)
			}
		case "restore quorum":
			quorum = true
			for _, n := range others {
				if plan.fault == syscall.SIGSTOP {
					n.Signal(syscall.SIGCONT)
				} else {
					n.Kill()
					n.start()
				}
			}
			awaitModelStore(t, s)
		case "end":
			if testing.Verbose() && *modelSeeds == 1 && !t.Failed() {
				t.Logf("%v\n%s", plan, strings.Join(output, "\n"))
			}
			script.Kill()
			return
		default:
			if strings.Contains(line, "VIOLATION") {
				t.Error(line)
			}
			output = append(output, line)
			continue
		}
		script.Send(line)
	}
	t.Errorf("the script did not end within %v", modelSeedTimeout)
}

// holdModelKeys acquires the keys for which a flood waits in vain.
func holdModelKeys(t *testing.T, s *store, seed uint64) {
	const parallel = 50
	var wg sync.WaitGroup
	for first := range parallel {
		wg.Go(func() {
			for i := first; i < modelFloodSize; i += parallel {
				url := fmt.Sprintf("%s/api/keyedlocks/keys/acquire?key=%d/held/%d&lease=1h&wait=30s", s.nodes[0].url, seed, i)
				if status, text := request(t, http.MethodPost, url, token, ""); status != http.StatusOK {
					t.Errorf("acquire key %d: %d %s", i, status, text)
				}
			}
		})
	}
	wg.Wait()
}
