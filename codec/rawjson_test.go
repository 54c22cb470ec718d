package codec

import (
	"encoding/json"
	"testing"
)

// In a store of v0.14, the unmarked type can be the latest version, with which clients write back the values of the marked one.
func TestUnmarkedTypeAcceptsJSONOfMarked(t *testing.T) {
	c := Must(JSON("postcard/1", "{Body []u8, N u8}"))
	for text, want := range map[string]string{
		`{"Body":"base64:eA==","N":7}`:              "\x01x\x07",
		`{"Body":"MQ==","Body:json":{},"N":7}`:      "\x011\x07",
		`{"Body":"MQ==","Body:json":{"a":1}}`:       "",
		`{"Body":"MQ==","Other:json":{}}`:           "",
		`{"Body":"","Body:json":{},"N":7,"More":1}`: "",
	} {
		got, err := c.Append(nil, new(json.RawMessage(text)))
		if (err != nil) != (want == "") || err == nil && string(got) != want {
			t.Errorf("%s: got %q and %v, want %q", text, got, err, want)
		}
	}
}
