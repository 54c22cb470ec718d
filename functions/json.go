package functions

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/functions/internal/engine"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
)

// CallJSON calls a function without its Go types. The request and the responses are JSON; codec.JSON documents the
// format. CallJSON yields one response, or one value per item if the function is served with [ServeStream]. A field
// that the request omits is zero, even if its type has binary methods.
//
// If the function takes a string, a request that is not a valid JSON string is used as the string itself. If it takes a
// byte slice, a request that is not null and does not start with a quote or a bracket is used as the bytes themselves.
// If it is served with [ServeJSON], a request that is not JSON and does not start like JSON is used as a string.
//
// The call waits for a handler. An error is the last value yielded, and is one of the errors of [Caller.Call]. If ctx
// has no deadline, [Timeout] applies.
func CallJSON(ctx context.Context, net *mosaik.Network, name, request string, opts ...Option) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		o, err := applyOptions(opts)
		if err != nil {
			yield("", err)
			return
		}
		ctx, cancel := o.withDefaultTimeout(ctx)
		defer cancel()
		c, err := newJSONCall(ctx, net, name, request, o)
		if err != nil {
			yield("", notBegun(name, err))
			return
		}
		defer c.caller.Close()
		if err := c.run(ctx, yield); err != nil && !errors.Is(err, engine.ErrStopped) {
			yield("", o.decodeError(name, err))
		}
	}
}

// jsonCall is a call that uses the types reported by a handler.
type jsonCall struct {
	caller    *engine.Caller
	request   []byte
	responses codec.Codec[json.RawMessage]
	stream    bool // the function is a streaming function
}

// newJSONCall requests the types of the function from a handler and encodes the request.
func newJSONCall(ctx context.Context, net *mosaik.Network, name, request string, o *options) (*jsonCall, error) {
	svc, err := attachService(net)
	if err != nil {
		return nil, err
	}
	cfg, err := fetchTypes(ctx, svc, name, o)
	if err != nil {
		return nil, err
	}
	c := &jsonCall{stream: isStream(cfg.Response)}
	if c.request, err = jsonRequest(cfg.Request, request); err != nil {
		// The request may omit a field whose zero value only the handler can supply.
		if optional := optionalType(cfg.Request); optional != cfg.Request {
			cfg.Request = optional
			c.request, err = jsonRequest(optional, request)
		}
	}
	if err != nil {
		return nil, err
	}
	if c.responses, err = codec.JSON(splitType(trimStreamPrefix(cfg.Response))); err != nil {
		return nil, err
	}
	cfg.Resolve = func(response string) (any, error) {
		if response == jsonvalue.Type { // a ServeJSON handler serves the function too
			return codec.JSON(splitType(response))
		}
		return nil, errors.New("the type of the function has changed")
	}
	if c.caller, err = svc.Caller(cfg); err != nil {
		return nil, openError(err)
	}
	return c, nil
}

// run makes the call and yields the responses. It returns the error of the call.
func (c *jsonCall) run(ctx context.Context, yield func(string, error) bool) error {
	decode := func(body []byte, types any) bool {
		responses, ok := types.(codec.Codec[json.RawMessage])
		if !ok {
			responses = c.responses
		}
		var text json.RawMessage
		err := responses.Decode(body, &text)
		return yield(string(text), err) && err == nil
	}
	if c.stream {
		return c.caller.Stream(ctx, c.request, decode)
	}
	a, err := c.caller.Call(ctx, c.request)
	if err == nil {
		decode(a.Body, a.Types)
	}
	return err
}

// typesRetryDelay is the delay before the handlers are queried again if none has returned the types of the function.
const typesRetryDelay = 500 * time.Millisecond

// fetchTypes requests the types of the function from its handlers. It blocks until a handler responds.
func fetchTypes(ctx context.Context, svc *engine.Service, name string, o *options) (engine.CallerConfig, error) {
	name = input.Text(name)
	cfg := engine.CallerConfig{
		Function: idOf(name), Name: name, Policy: o.calling, Nearest: o.nearest, AvoidRejecting: o.avoidRejecting,
		Idempotent: o.idempotent, Timeout: o.timeout,
	}
	c, err := svc.Caller(cfg)
	if err != nil {
		return cfg, openError(err)
	}
	defer c.Close()
	var last error
	for {
		peers, changed := c.Candidates()
		if c.Closed() {
			return cfg, ErrClosed
		}
		for _, p := range peers {
			cfg.Request, cfg.Response, last = svc.Types(ctx, p.ID(), cfg.Function)
			if last == nil {
				return cfg, nil
			}
		}
		var again <-chan time.Time
		if last != nil {
			again = time.After(typesRetryDelay)
		}
		select {
		case <-changed:
		case <-again:
		case <-ctx.Done():
			if last == nil {
				last = errors.New(c.WaitReason())
			}
			return cfg, fmt.Errorf("%w: %w", last, context.Cause(ctx))
		}
	}
}

// jsonRequest encodes a JSON request as the type typ. An empty request means null, or the empty string.
func jsonRequest(typ, request string) ([]byte, error) {
	name, description := splitType(typ)
	c, err := codec.JSON(name, description)
	if err != nil {
		return nil, err
	}
	switch {
	case description == "string", typ == jsonvalue.Type && jsonvalue.IsPlainText(request):
		if !strings.HasPrefix(strings.TrimSpace(request), `"`) || !json.Valid([]byte(request)) {
			if err := input.CheckUTF8([]byte(request)); err != nil {
				return nil, err
			}
			quoted, err := json.Marshal(request)
			if err != nil {
				return nil, err
			}
			request = string(quoted)
		}
	case description == "[]u8" && request != "" && request != "null" && !strings.ContainsAny(request[:1], `"[`):
		request = `"` + base64.StdEncoding.EncodeToString([]byte(request)) + `"`
	case request == "":
		request = "null"
	}
	text := json.RawMessage(request)
	b, err := c.Append(make([]byte, 0, 64), &text)
	if err != nil {
		return nil, fmt.Errorf("invalid argument: %w", err)
	}
	return b, checkSize("request", b)
}
