package versionstest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/jobs"
)

func TestValueThatItsDecoderRejects(t *testing.T) {
	valid, unset := item[nullUID]{Added: nullUID{someUID, true}}, item[nullUID]{SKU: "root"}
	simulate(t, "", func(t *testing.T, l *lab) {
		must(release[oldItem](l, 0).Put(l.ctx, "k", oldItem{SKU: "root"}))
		m := release[item[nullUID]](l, 1)
		l.expectRejected(second(m.Put(l.ctx, "k", unset)), "field Added", "a uid has 6 bytes")
		l.expectRejected(update(l, m, func(v *item[nullUID]) { v.Count++ }), "field Added")
		l.expectRejected(second(must(jobs.Open[item[nullUID]](l.Node(0), "q")).Enqueue(l.ctx, unset)), "field Added")
		l.expectRejected(second(must(collections.NewLog[item[nullUID]](l.Node(0), "l")).Append(l.ctx, valid, unset)), "item 2", "field Added")
		if !must(m.CompareAndSwap(l.ctx, "k", unset, valid)).OK { // the expected value is not written
			t.Error("CompareAndSwap fails with the value that Get returns")
		}
	})
}

// These types belong to programs that only write.
type (
	failingDecoder   uint8
	panickingDecoder uint8
	absentDecoder    uint8
)

func (d failingDecoder) MarshalBinary() ([]byte, error)   { return []byte{byte(d)}, nil }
func (d panickingDecoder) MarshalBinary() ([]byte, error) { return []byte{byte(d)}, nil }
func (d absentDecoder) MarshalBinary() ([]byte, error)    { return []byte{byte(d)}, nil }
func (*failingDecoder) UnmarshalBinary([]byte) error      { return errors.ErrUnsupported }
func (*panickingDecoder) UnmarshalBinary([]byte) error    { panic("this program only writes") }

func writeOnly[V any](t *testing.T, value V, want collections.JSON) {
	simulate(t, fmt.Sprintf("%T", value), func(t *testing.T, l *lab) {
		_, err1 := release[V](l, 0).Put(l.ctx, "k", value)
		_, err2 := must(jobs.Open[V](l.Node(0), "q")).Enqueue(l.ctx, value)
		_, err3 := must(collections.NewLog[V](l.Node(0), "l")).Append(l.ctx, value)
		if err := errors.Join(err1, err2, err3); err != nil {
			t.Fatal(err)
		}
		expect(l, release[collections.JSON](l, 1), want)
	})
}

func TestWriteOnlyProgram(t *testing.T) {
	writeOnly(t, failingDecoder(0), `"base64:AA=="`)
	writeOnly(t, map[string][]*failingDecoder{"a": {new(failingDecoder(1))}}, `{"a":["base64:AQ=="]}`)
	writeOnly(t, struct{ A panickingDecoder }{1}, `{"A":"base64:AQ=="}`)
	writeOnly(t, struct{ A absentDecoder }{1}, `{"A":1}`)
	simulate(t, "another field fails", func(t *testing.T, l *lab) {
		type both struct {
			A *failingDecoder
			B nullUID
		}
		l.expectRejected(second(release[both](l, 0).Put(l.ctx, "k", both{})), "field B")
	})
}

// expectReported requires that a note and a warning name the field and the three skipped entries.
func (l *lab) expectReported(note, collection, field string) {
	l.t.Helper()
	time.Sleep(2 * time.Second)
	if !containsAll(note, "3 entries", field) || l.warnings("collection="+collection, "entries=3", field) == 0 {
		l.t.Errorf("the note is %q, and the log is %s", note, &l.log)
	}
}

func TestSkippedEntriesAreReported(t *testing.T) {
	simulate(t, "a UUID as text", func(t *testing.T, l *lab) {
		writer := release[any](l, 0)
		for i := range 3 {
			must(writer.Put(l.ctx, fmt.Sprint(i), json.RawMessage(`{"Added":"6ba7b810-9dad-11d1-80b4-00c04fd430c8"}`)))
		}
		m := release[item[uid]](l, 1)
		for range 2 {
			for range m.All() {
				t.Error("All yields an entry")
			}
		}
		l.expectReported(m.Status().Note, "m", "field Added")
	})
	simulate(t, "a wide integer", func(t *testing.T, l *lab) {
		writer, m := release[item[int64]](l, 0), release[item[int8]](l, 1)
		client := must(collections.NewMapClient[string, item[int8]](l.Node(2), "m"))
		for i := range 3 {
			must(writer.Put(l.ctx, fmt.Sprint(i), item[int64]{Added: 1000}))
			check(m.Strong(l.ctx))
			m.Get(fmt.Sprint(i))
		}
		watching, cancel := context.WithTimeout(l.ctx, time.Second)
		defer cancel()
		for c := range client.Watch(watching, 0) {
			t.Errorf("Watch yields %v", c)
		}
		l.expectReported(m.Status().Note, "m", "field Added")
		l.expectReported(must(client.Status(l.ctx)).Note, "m", "field Added")
		if note := writer.Status().Note; note != "" {
			t.Errorf("the writer has the note %q", note)
		}
	})
}

func TestSkippedJobsAreReported(t *testing.T) {
	for _, role := range []string{"replica", "client"} {
		simulate(t, role, func(t *testing.T, l *lab) {
			writer := must(jobs.Open[item[int64]](l.Node(0), "q"))
			time.Sleep(10 * time.Second)
			open := map[string]func() (*jobs.Queue[item[int8]], error){
				"replica": func() (*jobs.Queue[item[int8]], error) { return jobs.Open[item[int8]](l.Node(1), "q") },
				"client":  func() (*jobs.Queue[item[int8]], error) { return jobs.Connect[item[int8]](l.Node(1), "q") },
			}
			worker := must(open[role]())
			time.AfterFunc(5*time.Second, func() { // the worker is idle by then
				for range 3 {
					must(writer.Enqueue(l.ctx, item[int64]{Added: 1000}))
				}
			})
			_ = worker.Run(l.within(10*time.Second), jobs.Pool{Workers: 1}, func(context.Context, *jobs.Job[item[int8]]) error { panic("the job has run") })
			node := map[string]int{"replica": 1, "client": 0}[role]
			l.expectReported(must(collections.NewPriorityQueueReader[int, string, item[int64]](l.Node(node), "q")).Status().Note, "q", "field Added")
		})
	}
}
