package jsonvalue

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
)

// OpaquePrefix precedes the Base64 of a value that only its Go type can decode. Without it, text that happens to be Base64, such as
// the decimal "1250", would pass for the bytes of such a value.
const OpaquePrefix = "base64:"

// OpaqueError reports JSON that only a Go program could convert, such as a string that lacks [OpaquePrefix]. Its message continues a
// sentence that starts with the name of the field.
type OpaqueError struct {
	Type string // the name of the Go type
	Form string // the JSON that is accepted; empty means Base64 with the prefix
	Got  string // a summary of the JSON
	// InKey is set by [InKey].
	InKey bool
}

func (e *OpaqueError) Error() string {
	remedy := "declare it as a string in Go, or use a collection with JSON values, as collections.JSONValues() creates"
	if e.InKey {
		remedy = "use a collection whose keys are strings"
	}
	form := cmp.Or(e.Form, `"`+OpaquePrefix+`" and the Base64 of its bytes`)
	return fmt.Sprintf("must be %s, not %s, because only a Go program can convert text to %s; to write text, %s", form, e.Got, e.Type, remedy)
}

// InKey returns the error of encoding a key. It makes an [OpaqueError] in err speak of a key, provided that the errors around it
// format their messages on demand, like the errors of codec.JSON.
func InKey(err error) error {
	if e, ok := errors.AsType[*OpaqueError](err); ok {
		e.InKey = true
	}
	return err
}

// DependsOnRule reports whether a type string has a struct or an opaque part, whose JSON in an export may differ from what
// encoding/json writes for the Go type.
func DependsOnRule(typ string) bool {
	isJSON := strings.HasSuffix(typ, Description)
	return !isJSON && (strings.Contains(typ, "{") || strings.Contains(typ, "binary(") || strings.Contains(typ, "proto("))
}
