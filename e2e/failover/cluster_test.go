//go:build linux

package failover

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

const (
	numNodes = 3
	appHost  = numNodes // runs the proxy and the drivers
	network  = "failover"
	token    = "the-token-of-the-failover-test"
	httpPort = ":7070"
	// setupTimeout limits the waits that are not part of a measurement.
	setupTimeout = 2 * time.Minute
)

// cluster is three durable nodes and a host for applications. Only the test's goroutine changes it.
type cluster struct {
	t       *testing.T
	command string
	dir     string
	net     *netlab.Network
	nodes   [numNodes]*proctest.Process
	client  *http.Client // connects from appHost
	start   time.Time
	// timeline lists the faults and the slow or failed calls.
	timeline *os.File
}

// startCluster starts the nodes and creates the workload's collections.
func startCluster(t *testing.T, command string) *cluster {
	c := &cluster{t: t, command: command, dir: t.TempDir(), start: time.Now()}
	var err error
	c.net, err = netlab.New(numNodes + 1)
	c.must(err)
	t.Cleanup(c.net.Close)
	c.timeline = c.openLog("timeline")
	c.client = &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, network, address string) (conn net.Conn, err error) {
			err = c.net.Inside(appHost, func() error {
				conn, err = new(net.Dialer).DialContext(ctx, network, address)
				return err
			})
			return conn, err
		},
	}}
	for i := range c.nodes {
		c.startNode(i)
	}
	for _, collection := range []string{"map/registers", "map/counters", "queue/jobs", "lock/leader", "keyedlock/accounts"} {
		c.await("the creation of "+collection, func() error { return c.request(0, http.MethodPut, "/api/collections/"+collection, nil) })
	}
	c.awaitReady()
	return c
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// logf appends a line to the timeline. It is safe for concurrent use.
func (c *cluster) logf(format string, args ...any) {
	fmt.Fprintf(c.timeline, "%s %8.3f %s\n", time.Now().Format("15:04:05.000"), time.Since(c.start).Seconds(), fmt.Sprintf(format, args...))
}

func (c *cluster) openLog(name string) *os.File {
	f, err := os.OpenFile(filepath.Join(c.t.ArtifactDir(), name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	c.must(err)
	c.t.Cleanup(func() { f.Close() })
	return f
}

// environment returns the environment of a process. Each process has its own registry, as if it had its own host.
func (c *cluster) environment() []string {
	return append(os.Environ(), "MOSAIK_REGISTRY="+c.t.TempDir(), "MOSAIK_WEB_TOKEN="+token)
}

func (c *cluster) addresses() (all []string) {
	for i := range c.nodes {
		all = append(all, c.net.Addr(i))
	}
	return all
}

// startOn starts a process on a host, with its standard error in the log with the given name.
func (c *cluster) startOn(host int, name string, cmd *exec.Cmd, opts ...proctest.Option) *proctest.Process {
	cmd.Stderr = c.openLog(name)
	return proctest.Start(c.t, cmd, append(opts, proctest.Via(func(start func() error) error { return c.net.Inside(host, start) }))...)
}

func (c *cluster) startNode(i int) {
	name := fmt.Sprint("node", i)
	cmd := exec.Command(c.command, "node", network, "--reach", "lan", "--peer", strings.Join(c.addresses(), ","), "--name", name,
		"--members", fmt.Sprint(numNodes), "--data", filepath.Join(c.dir, name), "--http", httpPort)
	cmd.Env = c.environment()
	c.nodes[i] = c.startOn(i, name, cmd)
}

// startProxy starts nginx with the timeouts of docs/operate/proxy.md and its default retries, and returns its URL.
func (c *cluster) startProxy() string {
	dir, servers := c.t.TempDir(), ""
	for _, address := range c.addresses() {
		servers += "server " + address + httpPort + " fail_timeout=1s; "
	}
	c.must(os.WriteFile(filepath.Join(dir, "nginx.conf"), fmt.Appendf(nil, `daemon off; master_process off; pid nginx.pid;
		events { worker_connections 4096; }
		http {
			access_log off;
			client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
			upstream nodes { %s }
			server { listen 127.0.0.1:8080; location / { proxy_pass http://nodes; proxy_connect_timeout 1s; } }
		}`, servers), 0o600))
	c.startOn(appHost, "nginx", exec.Command(tier.Tool(c.t, "nginx"), "-e", "stderr", "-p", dir, "-c", "nginx.conf"))
	c.await("nginx", func() error { // nginx writes the file when it listens
		_, err := os.Stat(filepath.Join(dir, "nginx.pid"))
		return err
	})
	return "http://127.0.0.1:8080/"
}

// request sends a request without a body to a node, and decodes the response into result unless that is nil.
func (c *cluster) request(i int, method, path string, result any) error {
	r, err := http.NewRequest(method, "http://"+c.net.Addr(i)+httpPort+path, nil)
	if err != nil {
		return err
	}
	r.Header.Set("Authorization", "Bearer "+token)
	response, err := c.client.Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	switch {
	case err != nil:
		return err
	case response.StatusCode != http.StatusOK:
		return fmt.Errorf("node %d: %s: %s", i, response.Status, body)
	case result == nil:
		return nil
	default:
		return json.Unmarshal(body, result)
	}
}

// await waits until check succeeds.
func (c *cluster) await(what string, check func() error) {
	c.t.Helper()
	for deadline := time.Now().Add(setupTimeout); ; time.Sleep(50 * time.Millisecond) {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			c.t.Fatalf("timed out waiting for %s: %v", what, err)
		}
	}
}

// awaitReady waits for /ready on all nodes, as an operator does before the next restart.
func (c *cluster) awaitReady() {
	for i := range c.nodes {
		c.await("/ready", func() error { return c.request(i, http.MethodGet, "/ready", nil) })
	}
}

// drainQueue waits until a queue is empty, and returns the number of jobs that it has completed.
func (c *cluster) drainQueue(name string) int {
	var stats struct{ Ready, Delayed, Taken, Failed, Completed int }
	c.await("an empty queue", func() error {
		err := c.request(0, http.MethodGet, "/api/queues/"+name+"/jobs/stats?strong", &stats)
		if err == nil && stats.Ready+stats.Delayed+stats.Taken+stats.Failed > 0 {
			err = fmt.Errorf("the queue has %+v", stats)
		}
		return err
	})
	return stats.Completed
}

// fault disturbs one node at a time, for about the duration d, and repairs it before it returns.
type fault struct {
	name   string
	inject func(c *cluster, node int, d time.Duration)
}

var faults = []fault{
	{"kill", func(c *cluster, node int, d time.Duration) {
		c.nodes[node].Kill()
		time.Sleep(d)
		c.startNode(node)
	}},
	{"freeze", func(c *cluster, node int, d time.Duration) {
		c.nodes[node].Signal(syscall.SIGSTOP)
		time.Sleep(d)
		c.nodes[node].Signal(syscall.SIGCONT)
	}},
	{"partition from all hosts", func(c *cluster, node int, d time.Duration) { c.partition(node, numNodes+1, d) }},
	{"partition from the other nodes", func(c *cluster, node int, d time.Duration) { c.partition(node, numNodes, d) }},
	{"rolling restart", func(c *cluster, first int, _ time.Duration) {
		for i := range numNodes {
			node := (first + i) % numNodes
			c.logf("node %d stops", node)
			c.nodes[node].Signal(syscall.SIGTERM)
			c.nodes[node].Finish()
			c.startNode(node)
			c.awaitReady()
		}
	}},
}

// partition drops the packets between a node and the hosts below the given number.
func (c *cluster) partition(node, hosts int, d time.Duration) {
	for other := range hosts {
		if other != node {
			c.must(c.net.Block(node, other))
			c.must(c.net.Block(other, node))
		}
	}
	time.Sleep(d)
	c.must(c.net.Heal())
}

// injectFaults injects faults in turn until ctx is done, and returns how often it injected each.
func (c *cluster) injectFaults(ctx context.Context, rng *rand.Rand) map[string]int {
	counts := make(map[string]int)
	for ctx.Err() == nil {
		for _, i := range rng.Perm(len(faults)) {
			f, node, d := faults[i], rng.IntN(numNodes), time.Duration(200+rng.IntN(10_000))*time.Millisecond
			if ctx.Err() != nil || !strings.HasPrefix(f.name, *runFault) {
				continue
			}
			time.Sleep(time.Duration(rng.IntN(2000)) * time.Millisecond)
			c.logf("%s: node %d, %v", f.name, node, d)
			f.inject(c, node, d)
			c.logf("repaired")
			c.awaitReady()
			c.logf("all nodes are ready")
			counts[f.name]++
		}
	}
	return counts
}
