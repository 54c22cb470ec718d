package schema

import (
	"encoding/json"
	"testing"
	"time"
)

type inner struct {
	A string `json:"a"`
	B int    `json:"b"`
}

type outer struct {
	inner
	B    []inner         `json:"b"` // shadows the embedded field
	Next *outer          `json:"next,omitempty"`
	At   time.Time       `json:"at,omitzero"`
	Raw  json.RawMessage `json:"raw"`
	Size map[string]uint `json:"size"`
	none int
}

func TestSchemaOfStruct(t *testing.T) {
	t.Parallel()
	s := New("#/x/")
	ref, err := json.Marshal(s.Of(outer{none: 1}))
	if err != nil || string(ref) != `{"$ref":"#/x/Outer"}` {
		t.Errorf("got %s, %v", ref, err)
	}
	all, err := json.Marshal(s.All())
	const want = `{"Inner":{"properties":{"a":{"type":"string"},"b":{"type":"integer"}},"required":["a","b"],"type":"object"},` +
		`"Outer":{"properties":{"a":{"type":"string"},"at":{"format":"date-time","type":"string"},"b":{"items":{"$ref":"#/x/Inner"},"type":"array"},` +
		`"next":{"$ref":"#/x/Outer"},"raw":{},"size":{"additionalProperties":{"minimum":0,"type":"integer"},"type":"object"}},` +
		`"required":["a","b","raw","size"],"type":"object"}}`
	if err != nil || string(all) != want {
		t.Errorf("got  %s, %v\nwant %s", all, err, want)
	}
}
