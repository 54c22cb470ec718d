package logbackup

import (
	"crypto/rand"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/e2e/internal/build"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

var logMiB = flag.Int("backup.mib", 5<<10, "size of the log in TestLargeLog")

const itemsPerMiB = 16

func TestMain(m *testing.M) { os.Exit(build.OnPath(m.Run, nil, "./cmd/mosaik")) }

// host runs commands in a directory with its own registry.
type host struct {
	*testing.T
	dir string
}

func (h host) command(line string) *exec.Cmd {
	args := strings.Fields(line)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = h.dir
	cmd.Env = append(os.Environ(), "MOSAIK_REGISTRY="+filepath.Join(h.dir, "registry"), "MOSAIK_MDNS=off", "MOSAIK_REACH=host")
	return cmd
}

// run runs a command, whose exit code and output must match, and returns its duration and peak memory in MiB.
func (h host) run(code int, pattern, line string) (time.Duration, int64) {
	h.Helper()
	cmd, start := h.command(line), time.Now()
	out, _ := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code || !regexp.MustCompile(pattern).Match(out) {
		h.Fatalf("%s: %v, want code %d and %q\n%s", line, cmd.ProcessState, code, pattern, out[max(0, len(out)-2000):])
	}
	return time.Since(start), cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss >> 10
}

func (h host) node(data string) *proctest.Process {
	p := proctest.Start(h.T, h.command("mosaik node logs --event-log orders --keep-bytes 1TiB --data "+data), proctest.MergeStderr())
	p.Expect("replicates")
	return p
}

func stop(p *proctest.Process) {
	p.Signal(os.Interrupt)
	p.Wait()
}

// append appends items of 64 KiB.
func (h host) append(count int) {
	r, w := io.Pipe()
	defer r.Close()
	go func() {
		pad := make([]byte, 32<<10)
		rand.Read(pad)
		text := fmt.Sprintf("%x", pad)
		for i := range count {
			fmt.Fprintf(w, "{\"n\":%d,\"pad\":\"%s\"}\n", i, text)
		}
		w.Close()
	}()
	cmd := h.command("mosaik log append logs orders")
	cmd.Stdin = r
	if out, err := cmd.CombinedOutput(); err != nil {
		h.Fatalf("append: %v\n%s", err, out)
	}
}

func (h host) size(dir string) (size int64) {
	filepath.WalkDir(filepath.Join(h.dir, dir), func(_ string, e fs.DirEntry, err error) error {
		if info, err := e.Info(); err == nil && !e.IsDir() {
			size += info.Size()
		}
		return err
	})
	return size
}

// The only copy of a part has a flipped bit. The rest can be saved and restored, and the lost items are named.
func TestDamagedOnlyCopy(t *testing.T) {
	tier.Need(t, tier.Long, "it waits twice for a repair")
	h := host{t, t.TempDir()}
	node := h.node("data")
	h.append(100 * itemsPerMiB)
	h.run(0, "wrote", "mosaik backup logs intact") // waits until the parts are stored
	stop(node)
	parts, _ := filepath.Glob(filepath.Join(h.dir, "data/store/parts/*/*"))
	for _, path := range parts {
		if data, _ := os.ReadFile(path); strings.Contains(string(data), `"n":200,`) || strings.Contains(string(data), "an\x18\xc8") {
			data[len(data)/2] ^= 1
			os.WriteFile(path, data, 0o600)
		}
	}
	const named = `lacks the items at offsets \d+ to \d+`
	h.run(1, "--skip-damaged", "mosaik store backup data/store orders offline")
	h.run(0, named, "mosaik store backup data/store orders offline --skip-damaged")
	node = h.node("data")
	h.run(1, "--skip-damaged", "mosaik backup logs failed")
	h.run(0, named, "mosaik backup logs rest --skip-damaged")
	h.run(0, named, "mosaik verify rest")
	stop(node)
	h.run(0, named, "mosaik restore rest --data restored")
	h.node("restored")
	h.run(0, `"n":1599`, "mosaik log read logs orders --from 1590")
	h.run(1, "are lost", "mosaik log read logs orders --from 200")
}

// A backup and a restore run at half the speed of cp or better, in under 300 MiB, and an increment is small. The time
// of cp includes a sync, because a backup and a restore are durable when they finish.
func TestLargeLog(t *testing.T) {
	tier.Need(t, tier.Long, "it writes a large log several times")
	h := host{t, t.TempDir()}
	node := h.node("data")
	h.append(*logMiB * itemsPerMiB)
	stop(node) // so that the peak memory of the node excludes the appends
	node = h.node("data")
	h.run(0, "", "mosaik log read logs orders --from "+strconv.Itoa(*logMiB*itemsPerMiB-1))
	h.run(0, "", "sync")
	backup, backupMemory := h.run(0, "wrote", "mosaik backup logs saved --incremental")
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", node.Pid()))
	nodeMemory, _ := strconv.ParseInt(string(regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(status)[1]), 10, 64)
	copied, _ := h.run(0, "", "cp -r --reflink=never saved copy")
	synced, _ := h.run(0, "", "sync")
	os.RemoveAll(filepath.Join(h.dir, "copy"))
	h.run(0, "", "sync")
	restore, restoreMemory := h.run(0, "", "mosaik restore saved --data restored")

	first := h.size("saved")
	h.append(*logMiB * itemsPerMiB / 100)
	h.run(0, "wrote", "mosaik backup logs saved --incremental")
	h.run(0, "intact", "mosaik verify saved")
	increment := 100 * float64(h.size("saved")-first) / float64(first)

	t.Logf("%d MiB: cp %v, sync %v; backup %v, %d MiB, node %d MiB; restore %v, %d MiB; increment %.1f %%",
		first>>20, copied, synced, backup, backupMemory, nodeMemory>>10, restore, restoreMemory, increment)
	if max(backup, restore) > 2*(copied+synced) || max(backupMemory, restoreMemory, nodeMemory>>10) >= 300 || increment >= 5 {
		t.Error("a limit is exceeded")
	}
}
