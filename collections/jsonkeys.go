package collections

import (
	"encoding/json"
	"sync"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// This file converts between JSON and what a queue stores, without the Go types of a handle.

// jsonKeyTypes caches the *types for the JSON form of each key type or priority type, by type string.
var jsonKeyTypes sync.Map

// keyTypesOf returns types that encode and decode the keys or priorities of a type string as [JSON].
func keyTypesOf(typ string) *types {
	if t, ok := jsonKeyTypes.Load(typ); ok {
		return t.(*types)
	}
	t, _ := typesOf(typePairOf[JSON, JSON]{}, "") // fails only for Go types
	t.adoptSchema(&replica.Schema{Key: typ, Types: []string{typ}})
	jsonKeyTypes.Store(typ, t)
	return t
}

// keyAsJSON returns a function that converts an encoded key or priority. Its result is empty if the type has no JSON form.
func keyAsJSON(typ string) func(encoded string) JSON {
	t := keyTypesOf(typ)
	return func(encoded string) (key JSON) {
		_ = t.decodeKey(encoded, &key)
		return key
	}
}

// valueAsJSON converts an encoded value. The result is empty if the type has no JSON form.
func valueAsJSON(typ, encoded string) (value JSON) {
	if c, err := jsonCodecOf(typ); err == nil {
		_ = jsonCodec{c}.Decode([]byte(encoded), &value)
	}
	return value
}

// appendToKey appends text to an encoded key whose type is a string.
func appendToKey(typ, encoded, text string) (string, error) {
	t, key := keyTypesOf(typ), JSON("")
	if err := t.decodeKey(encoded, &key); err != nil {
		return "", err
	}
	quoted, _ := json.Marshal(text) // cannot fail for a string
	return t.encodeKey(new(key[:len(key)-1] + JSON(quoted[1:])))
}
