package collection

import (
	"testing"
	"time"
)

// The count excludes the header, the trailer and expired elements.
func TestCountElements(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 3, 4, 5, 6, 7, 0, time.UTC)
	const export = `{"collection":"map","name":"stock","keys":"string","values":"string"}
{"key":"a","value":{"collection":"x","elements":1}}
{"key":"b","value":"2","expires":"2026-03-04T05:06:08Z"}
{"key":"c","value":"3","expires":"2026-03-04T05:06:06Z"}
{"elements":3}

`
	if n := countElements([]byte(export), now); n != 2 {
		t.Errorf("got %d elements, want 2", n)
	}
}
