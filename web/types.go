package web

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

const (
	// declareTimeout is how long a first write waits for declared types, if the network has a Go program.
	declareTimeout    = time.Second
	typesPollInterval = 50 * time.Millisecond
)

// ensureTypes makes sure that the call's collection has types before a write; see inferTypes.
func (c *call) ensureTypes(ctx context.Context) error {
	return c.collection.declareTypes(ctx, c.net, func() (jsoncollection.ClientOpener, error) {
		adds := strings.HasSuffix(c.route.path, "/add")
		return c.body.inferTypes(c.collection.key.kind, adds, c.http.Header.Get(valuesHeader))
	})
}

// declareTypes declares the types that choose returns, unless the collection has types or a program declares them
// within declareTimeout. It updates h.types.
func (h *heldCollection) declareTypes(ctx context.Context, net *mosaik.Network, choose func() (jsoncollection.ClientOpener, error)) error {
	for start := time.Now(); h.untyped(); {
		if time.Since(start) < declareTimeout && seesPrograms(net) {
			if !backoff.Sleep(ctx, typesPollInterval) {
				return context.Cause(ctx)
			}
		} else if typed, err := choose(); err != nil {
			return err
		} else if err := h.DeclareTypes(ctx, typed); err != nil {
			return err
		}
		if err := h.loadTypes(ctx); err != nil {
			return err
		}
	}
	return nil
}

// seesPrograms reports whether the network has other nodes than storage nodes, which declare no types.
func seesPrograms(net *mosaik.Network) bool {
	catalog := net.Discovery().Catalog()
	for p := range catalog.Peers() {
		if !p.HasTag(metastore.NodeTag) {
			return true
		}
	}
	return !catalog.Local().HasTag(metastore.NodeTag)
}

// valuesHeader is the request header with which a client asks that its first write declare JSON values.
const valuesHeader = "Mosaik-Values"

// inferTypes returns an opener that declares the types implied by the first write to a collection. The values are
// strings if the body is not sent as JSON, unless the write is an increment. Otherwise a string or a number declares its
// own type, and anything else declares JSON values, as valuesHeader does. A value that is rejected declares nothing.
// adds is set for an increment, and wanted is the value of valuesHeader.
func (b *requestBody) inferTypes(kind string, adds bool, wanted string) (jsoncollection.ClientOpener, error) {
	body := b.trimmed()
	switch {
	case wanted != "" && !strings.EqualFold(wanted, "json"):
		return nil, invalidf(valuesHeader, "%s must be json, not %.40q", valuesHeader, wanted)
	case kind == setKind.Name, wanted == "" && !adds && (b.plain || b.binary || isString(body)):
		return jsoncollection.TypedClient(kind, clientopt.Strings), nil
	}
	text, err := b.as(jsonvalue.Type)
	var value jsonvalue.Raw
	if err == nil {
		value, err = jsonvalue.Canonical(nil, []byte(text))
	}
	isNumber := err == nil && value.IsNumber()
	switch {
	case adds && !isNumber:
		return nil, invalidf("", "the amount must be a number, not %.40q", body)
	case err != nil:
		return nil, invalidf("", "%v", err)
	case wanted != "" || !isNumber:
		return jsoncollection.TypedClient(kind, clientopt.JSON), nil
	case bytes.ContainsAny(body, ".eE"):
		return jsoncollection.TypedClient(kind, clientopt.Floats), nil
	}
	if _, err := strconv.ParseInt(string(body), 10, 64); err == nil {
		return jsoncollection.TypedClient(kind, clientopt.Integers), nil
	}
	return jsoncollection.TypedClient(kind, clientopt.JSON), nil
}

func isString(text []byte) bool { return json.Valid(text) && text[0] == '"' }

// stringTypeAdvice is appended to the errors that rejectedByStringType detects.
const stringTypeAdvice = ". The type was set by the first write or by a Go program, and cannot be changed. " +
	"For numbers and objects, use a new collection and send the first write as application/json with the header Mosaik-Values: json"

// rejectedByStringType reports whether a write failed because the collection's values are strings.
func (h *heldCollection) rejectedByStringType(b *requestBody, err error) bool {
	if h.types == nil {
		return false
	}
	body := b.trimmed()
	other := errors.Is(err, codec.ErrValue) && !b.plain && !b.binary && json.Valid(body) && !isString(body)
	if !other && !errors.Is(err, collections.ErrNotNumbers) {
		return false
	}
	values := h.types.Values
	return len(values) > 0 && jsoncollection.TypeDescription(values[0]) == "string"
}
