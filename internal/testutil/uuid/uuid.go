// Package uuid stands for github.com/google/uuid in tests. Its type has the same name and the same binary methods.
package uuid

import "fmt"

// UUID is encoded as its 16 bytes.
type UUID [16]byte

// MarshalBinary implements encoding.BinaryMarshaler.
func (u UUID) MarshalBinary() ([]byte, error) { return u[:], nil }

// UnmarshalBinary implements encoding.BinaryUnmarshaler.
func (u *UUID) UnmarshalBinary(data []byte) error {
	if len(data) != len(u) {
		return fmt.Errorf("invalid UUID (got %d bytes)", len(data))
	}
	*u = UUID(data)
	return nil
}
