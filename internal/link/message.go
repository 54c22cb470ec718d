package link

import (
	"encoding/binary"
	"errors"
	"io"

	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// Send writes messages as frames, with one Write. They must be shorter than 16 MiB.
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

// Receive reads one frame, and nothing behind it, into a message that has its zero value. It is for the few messages
// before a stream is used in another way; a [Reader] is faster. A frame of more than max bytes, or one that is not such a
// message, fails with a *[CloseError].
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
