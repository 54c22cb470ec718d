package web

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"os"
	"strings"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/jsonvalue"
)

// bodyCopies is the memory that a request needs, as a multiple of the size of its body.
const bodyCopies = 5

// readBody reads the request body into c.body. A large body first waits for memory, which the returned function releases.
func (c *call) readBody(w http.ResponseWriter) (free func(), err error) {
	kind := c.http.Header.Get("Content-Type")
	if header := kind; header != "" && header != jsonContentType[0] {
		if kind, _, err = mime.ParseMediaType(header); err != nil && !errors.Is(err, mime.ErrInvalidMediaParameter) {
			return nil, invalidf("Content-Type", "invalid Content-Type %.80q; send a single type, such as application/json", header)
		}
	}
	c.binary = kind == "application/octet-stream"
	c.plain = !c.binary && kind != "application/json" && !strings.HasSuffix(kind, "+json")
	in := http.MaxBytesReader(w, c.http.Body, c.limits.body)
	if c.http.ContentLength > c.limits.body {
		_, err = io.Copy(io.Discard, in) // A client that is still sending might not receive the response.
		return nil, c.bodyError(err)
	}
	c.body, err = io.ReadAll(io.LimitReader(in, c.limits.smallBody))
	if err != nil {
		return nil, c.bodyError(err)
	}
	if int64(len(c.body)) < c.limits.smallBody {
		return func() {}, nil
	}
	return c.readLargeBody(in)
}

// readLargeBody appends the rest of the body to c.body, once the budget has room for it.
func (c *call) readLargeBody(in io.Reader) (free func(), err error) {
	size := int(c.http.ContentLength)
	if size < len(c.body) { // The length is unknown.
		size = int(c.limits.body)
	}
	ctx, cancel := context.WithTimeout(c.http.Context(), c.limits.uploadTimeout/2) // Leave half of the time for the rest.
	defer cancel()
	memory, err := c.memory.reserve(ctx, forBodies, bodyCopies*size)
	if err != nil {
		return nil, err
	}
	body := bytes.NewBuffer(make([]byte, 0, max(c.http.ContentLength, 0)+bytes.MinRead))
	body.Write(c.body)
	_, err = body.ReadFrom(in)
	if err != nil {
		memory.release()
		return nil, c.bodyError(err)
	}
	c.body = body.Bytes()
	memory.resize(bodyCopies * len(c.body))
	return memory.release, nil
}

// bodyError converts an error from reading the request body.
func (c *call) bodyError(err error) error {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return errorf(functions.DeadlineExceeded, "the body did not arrive within %v", c.limits.uploadTimeout).withStatus(http.StatusRequestTimeout)
	}
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return errorf(functions.ResourceExhausted, "the body is larger than %d bytes", c.limits.body).withStatus(http.StatusRequestEntityTooLarge)
	}
	return errorf(functions.InvalidArgument, "cannot read the body: %v", err)
}

// reserveList waits for the memory that a request needs for the elements of a list in its body. A small list needs no
// reservation.
func (s *server) reserveList(ctx context.Context, size int) (free func(), err error) {
	if int64(size) < s.limits.smallBody {
		return func() {}, nil
	}
	memory, err := s.memory.reserve(ctx, forResults, size)
	if err != nil {
		return nil, err
	}
	return memory.release, nil
}

// batchItemMemory is the memory for an item of a batch in addition to its text, in bytes.
const batchItemMemory = 24

// batchItems splits the body of a batch into its items. It counts them first, and reserves memory until free is called.
func batchItems(ctx context.Context, c *call) (_ []collections.JSON, free func(), err error) {
	body := jsonvalue.Raw(c.trimmedBody())
	if !json.Valid(body) {
		return nil, nil, invalidf("", "the body must be one JSON array of items: %v", json.Unmarshal(body, new(struct{})))
	}
	if !body.IsArray() {
		return nil, nil, invalidf("", "the body must be a JSON array of items")
	}
	n := body.Len()
	if n > collections.MaxAppendBytes { // An item takes at least one byte.
		return nil, nil, fmt.Errorf("%w: %d items take the append beyond %d bytes", groups.ErrTooLarge, n, collections.MaxAppendBytes)
	}
	free, err = c.reserveList(ctx, n*batchItemMemory)
	if err != nil {
		return nil, nil, err
	}
	values := make([]collections.JSON, n)
	for i, item := range body.Elements() {
		values[i] = collections.JSON(item)
	}
	return values, free, nil
}
