package logread

import (
	"encoding/json"
	"testing"
)

// Logs store the hashes of keys, so all releases hash the same text.
func TestOpaqueKeyIsHashedWithoutPrefix(t *testing.T) {
	var document json.RawMessage
	if err := documentCodec("postcard/1 {ID binary(uuid.UUID)}").Decode([]byte{2, 1, 2}, &document); err != nil {
		t.Fatal(err)
	}
	if want := `{"ID":"AQI="}`; string(document) != want {
		t.Errorf("the document is %s, want %s", document, want)
	}
}
