package web

import (
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"
)

// pageCursor is the after parameter of a queue or a list. Its text is POSITION or POSITION.TOKEN.CHECKSUM.
//
// A position alone skips or repeats elements when earlier ones are removed or added, and the token prevents that. Without the
// checksum, a truncated token or the token of another collection would silently select a wrong page.
type pageCursor struct {
	position int
	token    string
}

// formatCursor returns the text of a cursor for the collection.
func (k collectionKey) formatCursor(p pageCursor) string {
	text := fmt.Sprint(p.position, ".", p.token)
	sum := crc32.ChecksumIEEE(fmt.Append(nil, k.kind, " ", k.name, " ", text))
	return fmt.Sprintf("%s.%08x", text, sum)
}

// afterCursor returns the after parameter. given is false if it is missing or empty.
func (k collectionKey) afterCursor(q queryValues) (p pageCursor, given bool, err error) {
	text := queryParam(q, "after", "")
	if text == "" {
		return p, false, nil
	}
	number, rest, hasToken := strings.Cut(text, ".")
	position, err := strconv.ParseUint(number, 10, 31)
	p.position = int(position)
	p.token, _, _ = strings.Cut(rest, ".")
	if err != nil || hasToken && text != k.formatCursor(p) {
		return p, false, invalidf("after", "after must be a non-negative integer, or a value from the previous page of this collection, not %.80q", text)
	}
	return p, true, nil
}
