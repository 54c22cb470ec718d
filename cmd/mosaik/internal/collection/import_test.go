package collection

import (
	"fmt"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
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

// An import into a collection without types declares types that can hold the export, or none.
func TestTypesForExport(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		keys, values string
		json, fails  bool
	}{
		{"postcard/1 string", "postcard/1 string", false, false},
		{"postcard/1 string", "postcard/1 i64", true, false},
		{"postcard/1 string", "postcard/1 {A f64}", true, false},
		{"postcard/1 string", jsonvalue.Type, true, false},
		{"postcard/1 i64", "postcard/1 string", false, true},
		{"", "", false, false},
	} {
		header := fmt.Sprintf(`{"collection":"map","keys":%q,"values":%q}`, c.keys, c.values)
		if json, err := mapKind.needsJSONValues([]byte(header)); json != c.json || (err != nil) != c.fails {
			t.Errorf("%s: got %t and %v", header, json, err)
		}
	}
}
