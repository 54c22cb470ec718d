package scale

import (
	"crypto/rand"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
)

// discard is a state machine without state, so that only the log is written.
type discard struct{}

func (*discard) Signature() id.ID                           { return id.Of("scale discard v1") }
func (*discard) Apply(groups.ApplyContext, []byte) struct{} { return struct{}{} }
func (*discard) Query(struct{}) struct{}                    { return struct{}{} }
func (d *discard) Snapshot() (groups.View, error)           { return d, nil }
func (*discard) Restore(io.Reader) error                    { return nil }
func (*discard) WriteTo(io.Writer) (int64, error)           { return 0, nil }
func (*discard) Release()                                   {}

// BenchmarkLargeCommands executes 1 GiB of incompressible 256 KiB commands on three members with stores. It compares that
// with appending the same data to three files, with one fdatasync for as many commands as there are callers. Run it with
// -benchtime 1x.
func BenchmarkLargeCommands(b *testing.B) {
	for _, callers := range []int{4, 16} {
		b.Run(strconv.Itoa(callers), func(b *testing.B) { measureLargeCommands(b, callers) })
	}
}

func measureLargeCommands(b *testing.B, callers int) {
	const total = 1 << 30
	command := make([]byte, 256<<10)
	rand.Read(command)
	c := startCluster(b, true, nil)
	var all []*groups.Group[[]byte, struct{}, struct{}]
	for _, net := range c.Nodes() {
		all = append(all, must(groups.Join(net, groups.KeyFrom("g"), func() *discard { return new(discard) }, groups.ExpectMembers(members))))
	}
	c.WaitFor("three voters", func() bool { return all[0].Status().Online && all[0].Status().Voters == members })
	leader := all[c.IndexOf(all[0].Status().Leader)]

	var sent atomic.Int64
	var running sync.WaitGroup
	written, start := bytesWritten(), time.Now()
	for range callers {
		running.Go(func() {
			for sent.Add(int64(len(command))) <= total {
				must(leader.Execute(b.Context(), command))
			}
		})
	}
	running.Wait()
	took := time.Since(start)
	awaitIdleDisk()
	b.ReportMetric((bytesWritten()-written)/members/total, "written/byte")
	b.ReportMetric(total/mebibyte/took.Seconds(), "MiB/s")

	start = time.Now()
	for i := range members {
		running.Go(func() {
			f := must(os.Create(filepath.Join(c.dir, "file"+strconv.Itoa(i))))
			defer f.Close()
			for n := 1; n <= total/len(command); n++ {
				must(f.Write(command))
				if n%callers == 0 {
					must(0, syscall.Fdatasync(int(f.Fd())))
				}
			}
		})
	}
	running.Wait()
	b.ReportMetric(float64(time.Since(start))/float64(took), "of-files")
	b.ReportMetric(0, "ns/op")
}
