package wirefmt

import "strings"

// StrictMark separates the description of a type from what codec.Strict adds to it.
const StrictMark = " !"

// PlainType returns the description of a type without what codec.Strict adds. Types with the same result have the same encoding.
func PlainType(description string) string {
	plain, _, _ := strings.Cut(description, StrictMark)
	return plain
}
