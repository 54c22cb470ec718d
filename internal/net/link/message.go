package link

import (
	"encoding/binary"
	"errors"
	"io"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Send writes messages as frames in a single Write. Each message must be smaller than 16 MiB.
func Send(to io.Writer, messages ...wirefmt.Message) error {
	var b []byte
	for _, m := range messages {
		at := len(b)
		b = wirefmt.Append(append(b, make([]byte, HeaderSize)...), m)
		binary.BigEndian.PutUint32(b[at:], uint32(len(b)-at-HeaderSize))
	}
	_, err := to.Write(b)
	return err
}

// Receive reads exactly one frame into m, which must be a zero value. It does not read ahead, so it suits the few
// messages that precede another use of the stream; a [Reader] is faster. It returns a *[CloseError] if the frame is
// larger than max bytes or malformed.
func Receive(from io.Reader, max int, m wirefmt.Message) error {
	var header [HeaderSize]byte
	if _, err := io.ReadFull(from, header[:]); err != nil {
		return err
	}
	size := binary.BigEndian.Uint32(header[:])
	if int64(size) > int64(max) {
		return &CloseError{Code: CodeFrameTooLarge}
	}
	b := make([]byte, size)
	if _, err := io.ReadFull(from, b); err != nil {
		if err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
		return err
	}
	if err := wirefmt.Decode(b, m); errors.Is(err, wirefmt.ErrMalformed) {
		return &CloseError{Code: CodeProtocolViolation}
	} else if err != nil {
		return err
	}
	return nil
}
