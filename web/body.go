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
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
	displaynames "github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

// bodyCopies is the memory that a request needs, as a multiple of the size of its body.
const bodyCopies = 5

// tinyBody is the size in bytes below which a body never waits for memory.
const tinyBody = 4 << 10

// requestBody is the body of a request, with the form that its Content-Type declares. At most one of plain and binary is set.
// The zero value is the body of a request that has none.
type requestBody struct {
	data   []byte
	plain  bool // the Content-Type is neither JSON nor binary
	binary bool // the Content-Type is application/octet-stream
}

// read reads the body of r within the limits of s. A large body waits for memory, which the returned function releases.
func (b *requestBody) read(s *server, w http.ResponseWriter, r *http.Request, use memoryUse) (free func(), err error) {
	kind := r.Header.Get("Content-Type")
	if header := kind; header != "" && header != jsonContentType[0] {
		if kind, _, err = mime.ParseMediaType(header); err != nil && !errors.Is(err, mime.ErrInvalidMediaParameter) {
			return nil, invalidf("Content-Type", "invalid Content-Type %.80q; send a single type, such as application/json", header)
		}
	}
	b.binary = kind == "application/octet-stream"
	b.plain = !b.binary && kind != "application/json" && !strings.HasSuffix(kind, "+json")
	in := http.MaxBytesReader(w, r.Body, s.limits.body)
	if r.ContentLength > s.limits.body {
		_, err = io.Copy(io.Discard, in) // A client that is still sending might not receive the response.
		if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
			return nil, errorf(functions.ResourceExhausted, "the body has %d bytes, and the limit is %d", r.ContentLength, s.limits.body).
				withStatus(http.StatusRequestEntityTooLarge)
		}
		return nil, bodyError(err, &s.limits)
	}
	unreserved, release := s.admitSmallBody(r.ContentLength)
	b.data, err = io.ReadAll(io.LimitReader(in, unreserved))
	if err == nil && int64(len(b.data)) < unreserved {
		return release, nil
	}
	defer release()
	if err != nil {
		return nil, bodyError(err, &s.limits)
	}
	u := upload{budget: &s.memory, use: use, limits: &s.limits, request: r, control: http.NewResponseController(w), in: in}
	b.data, free, err = u.receive(b.data)
	return free, err
}

// admitSmallBody returns the number of bytes of a body that may be held without a reservation until release is called. length
// is negative if it is unknown.
func (s *server) admitSmallBody(length int64) (unreserved int64, release func()) {
	size := s.limits.smallBody
	if length >= 0 {
		size = min(size, length)
	}
	if size < tinyBody {
		return s.limits.smallBody, func() {}
	}
	total := s.smallBodies.Add(size)
	if total > s.limits.buffers {
		s.smallBodies.Add(-size)
		return tinyBody, func() {}
	}
	return s.limits.smallBody, func() { s.smallBodies.Add(-size) }
}

// bodyError converts an error from reading the request body.
func bodyError(err error, l *limits) error {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return errorf(functions.DeadlineExceeded, "the body did not arrive within %v per %d KiB", l.uploadTimeout, uploadPart>>10).withStatus(http.StatusRequestTimeout)
	}
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return errorf(functions.ResourceExhausted, "the body is larger than %d bytes", l.body).withStatus(http.StatusRequestEntityTooLarge)
	}
	return errorf(functions.InvalidArgument, "cannot read the body: %v", err)
}

// trimmed returns the request body without a byte-order mark and surrounding white space.
func (b *requestBody) trimmed() []byte { return bytes.TrimSpace(input.StripBOM(b.data)) }

// as converts the request body to JSON for the type typ. A body that is not declared as JSON is used literally if
// typ is a string or bytes, or if it is not valid JSON, such as a timestamp. A byte-order mark is removed unless the
// body is treated as raw bytes. For JSON values, a body that starts like an object, an array or a string is always JSON.
func (b *requestBody) as(typ string) (collections.JSON, error) {
	kind := jsoncollection.TypeDescription(typ)
	switch {
	case kind == "[]u8" && (b.plain || b.binary):
		text, err := json.Marshal(b.data) // Base64
		return collections.JSON(text), err
	case kind == "string" && b.binary:
		return jsonString(string(b.data))
	}
	text := input.StripBOM(b.data)
	if typ == jsonvalue.Type && (!b.plain || len(text) > 0 && !jsonvalue.IsPlainText(string(text))) {
		return collections.JSON(text), nil
	}
	if b.plain && (kind == "string" || !json.Valid(text)) {
		return jsonString(string(text))
	}
	return collections.JSON(text), nil
}

// failure returns the body of a fail request, which is plain text, a JSON string, or a JSON object with a message and a traceback.
func (b *requestBody) failure() (displaynames.Failure, error) {
	body := input.StripBOM(b.data)
	if b.plain || b.binary || len(body) == 0 {
		return displaynames.Failure{Message: string(body)}, nil
	}
	var text string
	err := json.Unmarshal(body, &text)
	if err == nil {
		return displaynames.Failure{Message: text}, nil
	}
	var failure displaynames.Failure
	err = b.decodeSettings(&failure)
	if err != nil {
		return failure, invalidf("", "the body must be the error message, as a JSON string or as plain text, or an object with message and traceback")
	}
	return failure, nil
}

// decodeSettings decodes a body that is empty or a JSON object with the fields of v.
func (b *requestBody) decodeSettings(v any) error {
	body := b.trimmed()
	if len(body) == 0 {
		return nil
	}
	in := json.NewDecoder(bytes.NewReader(body))
	in.DisallowUnknownFields()
	err := in.Decode(v)
	switch e, mistyped := errors.AsType[*json.UnmarshalTypeError](err); {
	case mistyped && e.Field != "":
		return invalidf(e.Field, "the field %s cannot be %s", e.Field, e.Value)
	case mistyped || err == nil && in.InputOffset() < int64(len(body)):
		return invalidf("", "the body must be one JSON object")
	case err != nil:
		return invalidf("", "invalid body: %s", strings.TrimPrefix(err.Error(), "json: "))
	}
	return checkUniqueFields(body)
}

// decodeObject is like decodeSettings, but requires a body.
func (b *requestBody) decodeObject(v any) error {
	if len(b.trimmed()) == 0 {
		return invalidf("", "the body must be one JSON object")
	}
	return b.decodeSettings(v)
}

// policy returns the valid policy in the request body.
func (b *requestBody) policy() (collections.JobPolicy, error) {
	var p jobPolicy
	if err := b.decodeObject(&p); err != nil {
		return collections.JobPolicy{}, err
	}
	policy := collections.JobPolicy{
		MaxAttempts: p.MaxAttempts, Backoff: time.Duration(p.Backoff), MaxBackoff: time.Duration(p.MaxBackoff),
		Multiplier: p.Multiplier, Jitter: p.Jitter, FailedTTL: time.Duration(p.FailedTTL), MaxFailed: p.MaxFailed,
		ResultTTL: time.Duration(p.ResultTTL), MaxResultBytes: p.MaxResultBytes,
	}
	if err := policy.Validate(); err != nil {
		return policy, invalidf("", "%v", err)
	}
	return policy, nil
}

// defaultIncrement replaces an empty request body with 1.
func (b *requestBody) defaultIncrement() {
	if len(b.data) == 0 {
		b.data = []byte("1")
	}
}

const (
	// batchItemMemory is the memory for an item of a batch in addition to its text, in bytes.
	batchItemMemory = 24
	// maxBatchItems limits that memory.
	maxBatchItems = 1 << 20
)

// batchItems splits the body of a batch into its items. It counts them first, and reserves memory for them.
func batchItems(ctx context.Context, c *call) ([]collections.JSON, error) {
	body := jsonvalue.Raw(c.body.trimmed())
	if !json.Valid(body) {
		return nil, invalidf("", "the body must be one JSON array of items: %v", json.Unmarshal(body, new(struct{})))
	}
	if !body.IsArray() {
		return nil, invalidf("", "the body must be a JSON array of items")
	}
	n := body.Len()
	if n > maxBatchItems {
		return nil, fmt.Errorf("%w: the batch has %d items, and the limit is %d", groups.ErrTooLarge, n, maxBatchItems)
	}
	if err := c.results.Reserve(ctx, n*batchItemMemory, clientopt.Fetched); err != nil {
		return nil, err
	}
	values := make([]collections.JSON, n)
	for i, item := range body.Elements() {
		values[i] = collections.JSON(item)
	}
	return values, nil
}
