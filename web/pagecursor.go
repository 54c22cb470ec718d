package web

import (
	"strconv"
	"strings"
)

// pageCursor is the after parameter of a queue or a list. Its text is POSITION or POSITION.TOKEN.
//
// A position alone skips or repeats elements when earlier ones are removed or added, and the token prevents that. Servers of
// v0.13 and earlier accept only a position, so a client that reaches one of them can continue with the first part.
type pageCursor struct {
	position int
	token    string
}

func (p pageCursor) String() string { return strconv.Itoa(p.position) + "." + p.token }

func parsePageCursor(name, text string) (pageCursor, error) {
	number, token, _ := strings.Cut(text, ".")
	position, err := strconv.ParseUint(number, 10, 31)
	if err != nil {
		return pageCursor{}, invalidf(name, "%s must be a non-negative integer, or a value from the previous page, not %.40q", name, text)
	}
	return pageCursor{int(position), token}, nil
}
