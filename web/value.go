package web

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"strings"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/base/input"
)

// rawJSON embeds a JSON value in a response. The empty value is encoded as null.
func rawJSON(text collections.JSON) json.RawMessage {
	if text == "" {
		return nil
	}
	return json.RawMessage(text)
}

// etagOf returns the quoted ETag of a value.
func etagOf(text collections.JSON) string {
	sum := sha256.Sum256([]byte(text))
	return `"` + hex.EncodeToString(sum[:8]) + `"`
}

// parseKey converts a key, element or priority from a URL to JSON. It quotes the input if typ is a string type or the
// input is not valid JSON.
func parseKey(typ, part string) (collections.JSON, error) {
	if jsoncollection.TypeDescription(typ) != "string" && json.Valid([]byte(part)) {
		return collections.JSON(part), nil
	}
	return jsonString(part)
}

// compact returns text on a single line, removing insignificant white space if necessary.
func compact(text json.RawMessage) json.RawMessage {
	if bytes.IndexByte(text, '\n') < 0 && bytes.IndexByte(text, '\r') < 0 {
		return text
	}
	var b bytes.Buffer
	if json.Compact(&b, text) != nil {
		return json.RawMessage("null")
	}
	return b.Bytes()
}

// jsonString encodes s as a JSON string. It fails if s is not valid UTF-8.
func jsonString(s string) (collections.JSON, error) {
	if err := input.CheckUTF8([]byte(s)); err != nil {
		return "", invalidf("", "%v", err)
	}
	if !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r == '"' || r == '\\' }) {
		return collections.JSON(`"` + s + `"`), nil
	}
	b, err := json.Marshal(s)
	return collections.JSON(b), err
}
