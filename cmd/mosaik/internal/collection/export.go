package collection

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"regexp"

	"github.com/mosaik-go/mosaik/internal/humanize"
)

// Export prints all elements in the format that Import reads. It includes the states of a queue's jobs only if
// jobStates is set, because scripts and v0.3 expect lines without them. Otherwise it logs a warning with the number of
// omitted states.
func (k *Kind) Export(ctx context.Context, c Config, jobStates bool) error {
	return k.withHandle(ctx, c, false, func(h handle) error {
		if err := h.Strong(ctx); err != nil {
			return err
		}
		if jobStates || k.Name != queueKind.Name {
			return h.(exportable).Export(ctx, c.Out)
		}
		filter := &stateFilter{out: c.Out}
		err := h.(exportable).Export(ctx, filter)
		if filter.omitted > 0 {
			fmt.Fprintf(c.Log, "warning: the export omits the state of %s (delayed, taken or failed), which an import makes ready; use --job-states\n",
				humanize.Count(filter.omitted, "job"))
		}
		return err
	})
}

// jobState matches the trailing JSON members of an exported job that is not ready.
var jobState = regexp.MustCompile(`,"state":"[a-z]+"(,"until":"[^"]+")?}\n$`)

// stateFilter removes the job states from an export. The export must end with a newline.
type stateFilter struct {
	out     io.Writer
	pending []byte // an incomplete line
	omitted int
}

func (f *stateFilter) Write(b []byte) (int, error) {
	var done []byte
	for part := range bytes.Lines(b) {
		if f.pending = append(f.pending, part...); part[len(part)-1] != '\n' {
			break
		}
		tail := max(0, len(f.pending)-100) // The members take fewer than 100 bytes.
		if at := jobState.FindIndex(f.pending[tail:]); at != nil {
			f.pending = append(f.pending[:tail+at[0]], "}\n"...)
			f.omitted++
		}
		done, f.pending = append(done, f.pending...), f.pending[:0]
	}
	if _, err := f.out.Write(done); err != nil {
		return 0, err
	}
	return len(b), nil
}
