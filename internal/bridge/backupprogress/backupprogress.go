// Package backupprogress lets the command follow a backup, without a public option in package groups/backup.
package backupprogress

import (
	"context"
	"io"
)

// Func receives the number of bytes that were written of a group's file, and the size of that file, or zero if it is unknown. It is
// called after each write, and never concurrently.
type Func func(group string, written, size int64)

type funcKey struct{}

// With returns a context whose backups call report.
func With(ctx context.Context, report Func) context.Context {
	return context.WithValue(ctx, funcKey{}, report)
}

// Writer returns a writer that passes the file of a group to dst, and reports to the Func of ctx, if there is one.
func Writer(ctx context.Context, dst io.Writer, group string, size int64) io.Writer {
	report, ok := ctx.Value(funcKey{}).(Func)
	if !ok {
		return dst
	}
	return &writer{dst: dst, report: func(written int64) { report(group, written, size) }}
}

type writer struct {
	dst     io.Writer
	report  func(written int64)
	written int64
}

func (w *writer) Write(p []byte) (int, error) {
	n, err := w.dst.Write(p)
	w.written += int64(n)
	w.report(w.written)
	return n, err
}
