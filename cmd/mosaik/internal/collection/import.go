package collection

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"time"

	"github.com/mosaik-go/mosaik/internal/input"
)

// Import writes the elements of an export that it reads from c.In. It returns how many elements were added and how many
// already existed. In a map, a queue or a cell, imported values replace existing values. If err is not nil, only added
// is valid.
func (k *Kind) Import(ctx context.Context, c Config) (added, existing int, err error) {
	err = k.withHandle(ctx, c, true, func(h handle) error {
		lines, err := io.ReadAll(input.Reader(c.In))
		if err != nil {
			return err
		}
		o, err := h.Client.(exportable).Import(ctx, bytes.NewReader(lines))
		if added = o.Value; err == nil {
			existing = max(0, countElements(lines, time.Now())-added)
		}
		return err
	})
	return added, existing, err
}

// countElements returns the number of elements in an export that have not expired at now.
func countElements(lines []byte, now time.Time) (n int) {
	for line := range bytes.Lines(lines) {
		var l struct {
			Collection string // set in the header line
			Elements   *int   // set in the trailer line
			Expires    time.Time
		}
		if json.Unmarshal(line, &l) == nil && l.Collection == "" && l.Elements == nil && (l.Expires.IsZero() || l.Expires.After(now)) {
			n++
		}
	}
	return n
}
