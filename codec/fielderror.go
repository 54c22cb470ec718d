package codec

import "github.com/mosaik-go/mosaik/internal/base/jsonvalue"

// FieldError identifies the part of a JSON value that does not match the type. It is wrapped by the [ErrValue] that a
// codec from [JSON] returns.
type FieldError struct {
	// Field is the path of the field, such as price.currency or lines[2].sku. It is empty for the top-level value.
	Field string
	err   error
}

// Error implements error. The message includes the field.
func (e *FieldError) Error() string {
	switch opaque, ok := e.err.(*jsonvalue.OpaqueError); {
	case !ok:
		return e.err.Error()
	case !opaque.InKey:
		return subject(e.Field) + " " + opaque.Error()
	case e.Field == "":
		return "the key " + opaque.Error()
	default:
		return subject(e.Field) + " of the key " + opaque.Error()
	}
}

// Unwrap returns the underlying error.
func (e *FieldError) Unwrap() error { return e.err }
