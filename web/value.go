package web

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"strings"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/internal/jsonvalue"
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

// bodyAs converts the request body to JSON for the type typ. A body that is not declared as JSON is used literally if
// typ is a string or bytes, or if it is not valid JSON, such as a timestamp. A byte-order mark is removed unless the
// body is treated as raw bytes. For JSON values, a body that starts like an object, an array or a string is always JSON.
func (c *call) bodyAs(typ string) (collections.JSON, error) {
	kind := jsoncollection.TypeDescription(typ)
	switch {
	case kind == "[]u8" && (c.plain || c.binary):
		b, err := json.Marshal(c.body) // Base64
		return collections.JSON(b), err
	case kind == "string" && c.binary:
		return jsonString(string(c.body))
	}
	text := input.StripBOM(c.body)
	if typ == jsonvalue.Type && (!c.plain || len(text) > 0 && !jsonvalue.IsPlainText(string(text))) {
		return collections.JSON(text), nil
	}
	if c.plain && (kind == "string" || !json.Valid(text)) {
		return jsonString(string(text))
	}
	return collections.JSON(text), nil
}

// canonicalKey converts a key from a URL to the exact JSON that the collection uses for it in changes.
func (c *call) canonicalKey(part string) (collections.JSON, error) {
	keys := c.types.Keys
	key, err := parseKey(keys, part)
	if err != nil || keys == "" {
		return key, err
	}
	name, description, _ := strings.Cut(keys, " ")
	types, err := codec.JSON(name, description)
	if err != nil {
		return "", err
	}
	text := json.RawMessage(key)
	encoded, err := types.Append(nil, &text)
	if err == nil {
		err = types.Decode(encoded, &text)
	}
	return collections.JSON(text), err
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
