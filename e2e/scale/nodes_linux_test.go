package scale

import (
	"bufio"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/e2e/internal/build"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// nodeProcess is a running "mosaik node" with one HTTP connection.
type nodeProcess struct {
	*proctest.Process
	conn   net.Conn
	reader *bufio.Reader
}

// startNodeProcesses starts three durable nodes that have the map m.
func startNodeProcesses(b *testing.B) (nodes []*nodeProcess) {
	dir := b.TempDir()
	binary := filepath.Join(dir, "mosaik")
	if err := build.Programs(binary, nil, "./cmd/mosaik"); err != nil {
		b.Fatal(err)
	}
	for i := range members {
		cmd := exec.Command(binary, "node", "bench", "--members", fmt.Sprint(members), "--data", filepath.Join(dir, fmt.Sprint(i)), "--http", "127.0.0.1:0")
		cmd.Env = append(os.Environ(), "MOSAIK_REACH=host", "MOSAIK_REGISTRY="+filepath.Join(dir, "registry"))
		p := proctest.Start(b, cmd, proctest.MergeStderr())
		conn := must(net.Dial("tcp", p.Expect(`http://(127\.0\.0\.1:\d+)`)[1]))
		b.Cleanup(func() { conn.Close() })
		nodes = append(nodes, &nodeProcess{p, conn, bufio.NewReader(conn)})
	}
	deadline := time.Now().Add(time.Minute)
	for _, n := range nodes {
		for n.send("PUT /api/collections/map/m", "", "") != nil || n.put(0) != nil {
			if time.Now().After(deadline) {
				b.Fatal("the map is not writable:\n", n.Output())
			}
			time.Sleep(100 * time.Millisecond)
		}
	}
	return nodes
}

// send sends a request without the goroutines of an http.Client, which would compete with the nodes.
func (n *nodeProcess) send(request, headers, body string) error {
	must(fmt.Fprintf(n.conn, "%s HTTP/1.1\r\nHost: %v\r\n%sContent-Length: %d\r\n\r\n%s", request, n.conn.RemoteAddr(), headers, len(body), body))
	response := must(http.ReadResponse(n.reader, nil))
	defer response.Body.Close()
	text := must(io.ReadAll(response.Body))
	if response.StatusCode >= http.StatusBadRequest {
		return fmt.Errorf("%s: %s", response.Status, text)
	}
	return nil
}

func (n *nodeProcess) put(key int) error {
	return n.send(fmt.Sprint("PUT /api/maps/m?key=", key), fmt.Sprintf("Idempotency-Key: %x\r\n", rand.Uint64()), `"`+strings.Repeat("x", 62)+`"`)
}

// usageOf returns the CPU nanoseconds and the context switches of all threads of the nodes.
func usageOf(nodes []*nodeProcess) (cpu, switches float64) {
	for _, n := range nodes {
		for _, file := range must(filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", n.Pid()))) {
			var running, waiting, slices float64
			must(fmt.Sscan(string(must(os.ReadFile(file))), &running, &waiting, &slices))
			cpu, switches = cpu+running, switches+slices
		}
	}
	return cpu, switches
}

// BenchmarkNodePut sends one durable put at a time over HTTP. It changes the node after every 100 puts, so that the
// position of the leader does not matter.
func BenchmarkNodePut(b *testing.B) {
	nodes := startNodeProcesses(b)
	cpuBefore, switchesBefore := usageOf(nodes)
	for i := 0; b.Loop(); i++ {
		if err := nodes[i/100%members].put(i % 1000); err != nil {
			b.Fatal(err)
		}
	}
	cpu, switches := usageOf(nodes)
	b.ReportMetric((cpu-cpuBefore)/float64(b.N), "nodes-cpu-ns/op")
	b.ReportMetric((switches-switchesBefore)/float64(b.N), "switches/op")
}

// All threads of a node have a timer slack of a millisecond, unless the operator has chosen another one.
func TestNodeTimerSlack(t *testing.T) {
	tier.Need(t, tier.CI, "it links the command")
	if _, err := os.ReadFile(fmt.Sprintf("/proc/%d/timerslack_ns", os.Getppid())); err != nil {
		t.Skip("reading the slack of another process needs CAP_SYS_NICE: ", err)
	}
	dir := t.TempDir()
	if err := build.Programs(dir, nil, "./cmd/mosaik"); err != nil {
		t.Fatal(err)
	}
	for inherited, want := range map[string]string{"50000": "1000000", "1": "1"} {
		cmd := exec.Command("sh", "-c", "echo "+inherited+" >/proc/$$/timerslack_ns && exec ./mosaik --members 1 node slack --in-memory --http 127.0.0.1:0")
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "MOSAIK_REACH=host", "MOSAIK_REGISTRY="+filepath.Join(dir, inherited))
		p := proctest.Start(t, cmd, proctest.MergeStderr())
		p.Expect("http://")
		for _, thread := range must(os.ReadDir(fmt.Sprintf("/proc/%d/task", p.Pid()))) {
			read := func(file string) string {
				return string(must(os.ReadFile(filepath.Join("/proc", thread.Name(), file))))
			}
			if got := read("comm") + read("timerslack_ns"); got != "mosaik\n"+want+"\n" {
				t.Errorf("a thread has the name and slack %q, want mosaik and %s", got, want)
			}
		}
	}
}
