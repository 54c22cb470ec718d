package collection

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"slices"

	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

// Export prints all elements in the format that Import reads. It includes the states of a queue's jobs only if
// jobStates is set, because scripts and v0.3 expect lines without them. Otherwise it logs a warning with the number of
// omitted states.
func (k *Kind) Export(ctx context.Context, c Config, jobStates bool) error {
	return k.withHandle(ctx, c, false, func(h handle) error {
		if jobStates || k.Name != queueKind.Name {
			return h.Client.(exportable).Export(ctx, c.Out)
		}
		filter := &stateFilter{out: c.Out}
		err := h.Client.(exportable).Export(ctx, &lineWriter{each: filter.write})
		if filter.omitted > 0 {
			fmt.Fprintf(c.Log, "warning: the export omits the state of %s (delayed, taken or failed), which an import makes ready; use --job-states\n",
				humanize.Count(filter.omitted, "job"))
		}
		return err
	})
}

// jobState matches the trailing JSON members of an exported job that is not ready.
var jobState = regexp.MustCompile(`,"state":"[a-z]+"(,"until":"[^"]+")?}\n$`)

// stateFilter removes the job states from an export.
type stateFilter struct {
	out     io.Writer
	omitted int
}

// write writes complete lines without their job states.
func (f *stateFilter) write(lines []byte) error {
	var filtered []byte
	for line := range bytes.Lines(lines) {
		tail := max(0, len(line)-100) // The members take fewer than 100 bytes.
		if at := jobState.FindIndex(line[tail:]); at != nil {
			filtered = append(append(filtered, line[:tail+at[0]]...), "}\n"...)
			f.omitted++
		} else {
			filtered = append(filtered, line...)
		}
	}
	_, err := f.out.Write(filtered)
	return err
}

// printElements prints all elements, one per line, with tabs between their parts. It reads an export, because that is a
// consistent snapshot, unlike a sequence of pages.
func printElements(ctx context.Context, out io.Writer, c exportable) error {
	var buffer []byte
	var writeErr error
	err := c.Export(clientopt.WithEphemeralExport(ctx), &lineWriter{each: func(lines []byte) error {
		buffer = buffer[:0]
		for line := range bytes.Lines(lines) {
			var e struct{ Priority, Key, Value json.RawMessage } // none of which the header and the trailer have
			if err := json.Unmarshal(line, &e); err != nil {
				return err
			}
			parts := slices.DeleteFunc([][]byte{e.Priority, e.Key, e.Value}, func(part []byte) bool { return part == nil })
			if len(parts) > 0 {
				buffer = append(append(buffer, bytes.Join(parts, []byte("\t"))...), '\n')
			}
		}
		if len(buffer) > 0 {
			_, writeErr = out.Write(buffer)
		}
		return writeErr
	}})
	return cmp.Or(writeErr, err)
}

// lineWriter passes only complete lines to each, which must not retain them.
type lineWriter struct {
	each    func(lines []byte) error
	pending []byte // an incomplete line
}

// Write implements io.Writer.
func (w *lineWriter) Write(b []byte) (int, error) {
	end := bytes.LastIndexByte(b, '\n') + 1
	if end > 0 {
		w.pending = append(w.pending, b[:end]...)
		if err := w.each(w.pending); err != nil {
			return 0, err
		}
		w.pending = w.pending[:0]
	}
	w.pending = append(w.pending, b[end:]...)
	return len(b), nil
}
