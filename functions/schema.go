package functions

import (
	"context"

	"github.com/mosaik-go/mosaik"
)

// Schema describes the request and response types of a function, for programs that do not have its Go types. Each pair
// of codec name and type description can be passed to codec.JSON.
type Schema struct {
	RequestCodec, Request string
	AnswerCodec, Answer   string // of the response, or of each item of a stream
	Stream                bool   // the function is served with [ServeStream]
}

// SchemaOf requests the schema of a function from a node that serves it. It blocks until there is such a node. It
// accepts the options of callers. Except for an invalid option, an error wraps [ErrNotBegun].
func SchemaOf(ctx context.Context, net *mosaik.Network, name string, opts ...Option) (Schema, error) {
	o, err := applyOptions(opts)
	if err != nil {
		return Schema{}, err
	}
	ctx, cancel := o.withDefaultTimeout(ctx)
	defer cancel()
	svc, err := attachService(net)
	if err != nil {
		return Schema{}, notBegun(name, err)
	}
	cfg, err := fetchTypes(ctx, svc, name, o)
	if err != nil {
		return Schema{}, notBegun(name, err)
	}
	s := Schema{Stream: isStream(cfg.Response)}
	s.RequestCodec, s.Request = splitType(cfg.Request)
	s.AnswerCodec, s.Answer = splitType(trimStreamPrefix(cfg.Response))
	return s, nil
}
