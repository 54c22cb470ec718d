package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/mosaikcluster"
	"github.com/mosaik-go/mosaik/bench/report"
	"github.com/mosaik-go/mosaik/bench/server"
)

const (
	bulkRecords = 200_000
	withSecret  = ", with a secret"
	secret      = "MOSAIK_SECRET=3f9c1e7a5b2d48c6a0e4f81b7d39c52e6a1f0b8d4c7e92a35d6b0f1e8c4a7d29"
)

// comparison is a row of the first table. The ops of mosaik and of its rival return want.
type comparison struct {
	name, via, rival string
	want             int
	ours, theirs     op
}

func (c comparison) minRuns() int {
	switch {
	case c.want == bulkRecords:
		return 1
	case c.name == getMany: // Node.js optimizes a function only after many calls.
		return 3000
	default: // Election timeouts are random, so the time to the first write varies widely.
		return 5
	}
}

// rivals has the addresses of the other systems.
type rivals struct{ etcd, redis string }

func comparisons(r *rivals) (starts, rows, commands []comparison) {
	for i, n := range []int{1, 3} {
		starts = append(starts, comparison{"start to first write, " + []string{"one node", "three nodes"}[i], overHTTP, "etcd", 1,
			firstWrite(n, mosaikNodes, "PUT", "/api/maps/m?key=a", "1"), firstWrite(n, etcdMembers, "POST", etcdPut, etcdEntry)})
	}
	etcdctl := func(args ...string) op {
		return func(c *call) (int, error) {
			return done(output(exec.CommandContext(c, "etcdctl", append([]string{"--endpoints", r.etcd}, args...)...)))
		}
	}
	commands = []comparison{
		{"map put", viaCommand, "etcdctl", 1, command(done, "map put", "map", "a", "1"), etcdctl("put", "a", "1")},
		{"map get", viaCommand, "etcdctl", 1, command(lines, "map get", "map", "a"), etcdctl("get", "a")},
		{"lock", viaCommand, "etcdctl", 1, command(done, "lock", "lock", "true"), etcdctl("lock", "lock", "true")},
	}

	redis := func(c *call) (int, error) {
		c.feature, c.via = "redis "+r.redis, inPython
		return script(c)
	}
	created := 0
	create := func(c *call, kind string) (name string, err error) {
		created++
		name = fmt.Sprint("new", created)
		_, err = c.http("PUT collections/"+kind+"/"+name, nil)
		return name, err
	}
	// bulk times a command that writes to a new collection, and reads the collection back.
	bulk := func(kind, write, read string, flags ...string) op {
		return func(c *call) (int, error) {
			name, err := create(c, kind)
			if err != nil {
				return 0, err
			}
			input, start := jsonLines(bulkRecords), time.Now()
			if _, err := c.run(input, write, append([]string{name}, flags...)...); err != nil {
				return 0, err
			}
			c.took = time.Since(start)
			return records(c.run(nil, read, name))
		}
	}
	rows = []comparison{
		{"create a map and write to it", overHTTP, "", 1, func(c *call) (int, error) {
			name, err := create(c, "map")
			if err != nil {
				return 0, err
			}
			return done(c.http("PUT maps/"+name+"?key=a", []byte("1")))
		}, nil},
		{getMany, inPython, "redis-py", len(manyKeys()), script, redis},
		{getMany, inNode, "redis-py", len(manyKeys()), script, redis},
		{"map import, 200,000 records", viaCommand, "", bulkRecords, bulk("map", "map import", "map export", "--key", "id"), nil},
		{"log append, 200,000 records", viaCommand, "", bulkRecords, bulk("log", "log append", "log read"), nil},
	}
	return starts, slices.Concat(commands, rows), commands
}

// compare prints the first table, and the table of ./logclients.
func compare(ctx context.Context) error {
	var r rivals
	starts, rows, commands := comparisons(&r)
	selected := func(rows []comparison, suffix string) (kept []comparison) {
		for _, row := range rows {
			row.name += suffix
			if only.MatchString("comparison, " + row.name + ", " + row.via) {
				kept = append(kept, row)
			}
		}
		return kept
	}
	commands = selected(commands, withSecret)
	starts, rows = selected(starts, ""), selected(rows, "")
	if len(starts)+len(rows)+len(commands) > 0 {
		fmt.Print("\nThe advantage is the rival's time divided by mosaik's; below 1, mosaik is behind.\n\n",
			"| work | interface | mosaik | rival | advantage |\n|---|---|---|---|---|\n")
	}
	printComparisons(ctx, nil, starts)
	err := errors.Join(compareOnClusters(ctx, &r, rows), compareOnClusters(ctx, &r, commands, secret))
	if err != nil || !only.MatchString("comparison, JetStream") {
		return err
	}
	fmt.Println()
	out, err := output(exec.CommandContext(ctx, "go", "run", "./logclients", "-rounds=1", "-python", *python))
	os.Stdout.Write(out)
	return err
}

func printComparisons(ctx context.Context, t *target, rows []comparison) {
	for _, row := range rows {
		timeOf := func(do op) time.Duration {
			return measure(ctx, "comparison, "+row.name, row.minRuns(), func(ctx context.Context) (time.Duration, error) {
				return (&call{Context: ctx, target: t, feature: row.name, via: row.via}).time(do, row.want)
			})
		}
		ours := timeOf(row.ours)
		text, rival, advantage := milliseconds(ours), "-", "-"
		if row.want == bulkRecords && ours > 0 {
			text += ", " + report.Thousands(bulkRecords/ours.Seconds()) + " records/s"
		}
		if row.theirs != nil {
			theirs := timeOf(row.theirs)
			rival, advantage = row.rival+" "+milliseconds(theirs), ratio(theirs, ours)
		}
		fmt.Printf("| %s | %s | %s | %s | %s |\n", row.name, row.via, text, rival, advantage)
	}
}

// compareOnClusters starts the systems that the rows need, with env for mosaik, and prints the rows.
func compareOnClusters(ctx context.Context, r *rivals, rows []comparison, env ...string) error {
	if len(rows) == 0 {
		return nil
	}
	var c harness.Cleanup
	defer c.Run()
	dir, err := c.TempDir()
	if err != nil {
		return err
	}
	urls, err := mosaikcluster.Start(ctx, commandPath(), dir, c.Add, env...)
	if err != nil {
		return err
	}
	t := &target{input: inputs[0], url: urls[0], env: append(mosaikcluster.Env(dir), env...)}
	_, err = requests(done, "PUT collections/map/map", "PUT collections/lock/lock", "PUT maps/map?key=a 1",
		"POST maps/map/txn "+string(putManyBody()))(&call{Context: ctx, target: t})
	if err != nil {
		return err
	}
	needs := func(rival string) bool {
		return slices.ContainsFunc(rows, func(row comparison) bool { return row.rival == rival })
	}
	if needs("etcdctl") {
		if r.etcd, err = startEtcd(ctx, &c); err != nil {
			return err
		}
	}
	if needs("redis-py") {
		if r.redis, err = startRedis(ctx, &c, dir); err != nil {
			return err
		}
		if err := t.startDrivers(&c); err != nil {
			return err
		}
	}
	printComparisons(ctx, t, rows)
	return nil
}

// startEtcd starts three members and returns the URL of the leader, because mosaik's clients use the leader too.
func startEtcd(ctx context.Context, c *harness.Cleanup) (string, error) {
	first, _, err := startAndWrite(ctx, c, 3, etcdMembers, "POST", etcdPut, etcdEntry)
	if err != nil {
		return "", err
	}
	out, err := output(exec.CommandContext(ctx, "etcdctl", "--endpoints", first, "endpoint", "status", "--cluster", "-w", "json"))
	if err != nil {
		return "", err
	}
	var members []struct {
		Endpoint string
		Status   struct {
			Leader uint64
			Header struct {
				Member uint64 `json:"member_id"`
			}
		}
	}
	if err := json.Unmarshal(out, &members); err != nil {
		return "", err
	}
	for _, m := range members {
		if m.Status.Header.Member == m.Status.Leader {
			return m.Endpoint, nil
		}
	}
	return "", fmt.Errorf("etcd has no leader: %s", out)
}

// startRedis installs redis-py, starts a server, and returns its port.
func startRedis(ctx context.Context, c *harness.Cleanup, dir string) (string, error) {
	pip := exec.CommandContext(ctx, *python, "-m", "pip", "install", "--quiet", "--target", ".", "--requirement", "requirements.txt")
	pip.Dir = workDir
	if _, err := output(pip); err != nil {
		return "", err
	}
	ports, err := freePorts(1)
	if err != nil {
		return "", err
	}
	cmd := exec.Command("redis-server", "--bind", "127.0.0.1", "--port", ports[0], "--dir", dir,
		"--appendonly", "yes", "--appendfsync", "always", "--save", "")
	return ports[0], server.Start(ctx, cmd, nil, c.Add, server.Listens("127.0.0.1:"+ports[0]))
}

// A system returns the commands of its servers. Server i has ports[i] for clients, and peerPorts[i] if it needs one.
type system func(dir string, ports, peerPorts []string) []*exec.Cmd

const (
	loopback  = "http://127.0.0.1:"
	etcdPut   = "/v3/kv/put"
	etcdEntry = `{"key":"YQ==","value":"MQ=="}`
)

func mosaikNodes(dir string, ports, _ []string) (nodes []*exec.Cmd) {
	for _, port := range ports {
		cmd := exec.Command(commandPath(), "node", network, "--data", port, "--members", fmt.Sprint(len(ports)),
			"--map", "m", "--http", "127.0.0.1:"+port)
		cmd.Env = append(os.Environ(), "MOSAIK_REGISTRY="+dir+"/registry", "MOSAIK_REACH=host") // without a token, like etcd
		nodes = append(nodes, cmd)
	}
	return nodes
}

func etcdMembers(_ string, ports, peerPorts []string) (members []*exec.Cmd) {
	var cluster []string
	for i, port := range ports {
		cluster = append(cluster, port+"="+loopback+peerPorts[i])
	}
	for i, port := range ports {
		client, peer := loopback+port, loopback+peerPorts[i]
		members = append(members, exec.Command("etcd", "--name", port, "--initial-cluster", strings.Join(cluster, ","),
			"--listen-client-urls", client, "--advertise-client-urls", client,
			"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer))
	}
	return members
}

func firstWrite(n int, s system, method, path, body string) op {
	return func(c *call) (_ int, err error) {
		var cleanup harness.Cleanup
		defer cleanup.Run()
		_, c.took, err = startAndWrite(c, &cleanup, n, s, method, path, body)
		return 1, err
	}
}

// startAndWrite starts n empty servers, and repeats a write at the first one until it succeeds. It returns the URL of
// that server, and the time since the start.
func startAndWrite(ctx context.Context, c *harness.Cleanup, n int, s system, method, path, body string) (string, time.Duration, error) {
	dir, err := c.TempDir()
	if err != nil {
		return "", 0, err
	}
	ports, err := freePorts(2 * n)
	if err != nil {
		return "", 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	url, start := loopback+ports[0], time.Now()
	for _, cmd := range s(dir, ports[:n], ports[n:]) {
		cmd.Dir = dir
		if err := server.Start(ctx, cmd, nil, c.Add, func(context.Context) error { return nil }); err != nil {
			return "", 0, err
		}
		c.Add(func() { cmd.Process.Kill() }) // A graceful shutdown can wait for seconds to transfer the leadership.
	}
	for {
		if _, err := readAll(send(ctx, method, url+path, "", []byte(body))); err == nil || ctx.Err() != nil {
			return url, time.Since(start), err
		}
		time.Sleep(2 * time.Millisecond)
	}
}

// freePorts returns n different ports.
func freePorts(n int) (ports []string, err error) {
	for len(ports) < n {
		port, err := server.FreePort()
		if err != nil {
			return nil, err
		}
		if text := fmt.Sprint(port); !slices.Contains(ports, text) {
			ports = append(ports, text)
		}
	}
	return ports, nil
}

// jsonLines returns the first n elements.
func jsonLines(n int) []byte {
	var b bytes.Buffer
	for _, r := range elements(n) {
		b.Write(append(encode(r), '\n'))
	}
	return b.Bytes()
}
