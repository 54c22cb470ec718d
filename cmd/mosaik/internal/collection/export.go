package collection

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"slices"

	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

// Export prints all elements in the format that Import reads.
func (k *Kind) Export(ctx context.Context, c Config) error {
	return k.withHandle(ctx, c, false, func(h handle) error { return h.Client.(exportable).Export(ctx, c.Out) })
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
