package web

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

// transaction is the body of an atomic write to several keys of a map. Keys and values are JSON.
type transaction struct {
	If     []condition       `json:"if,omitempty"`
	Add    []addition        `json:"add,omitempty"`
	Put    []put             `json:"put,omitempty"`
	Delete []json.RawMessage `json:"delete,omitempty"`
}

// condition requires that a key has a value, or that it is absent.
type condition struct {
	Key    json.RawMessage `json:"key"`
	Value  json.RawMessage `json:"value,omitempty"`
	Absent bool            `json:"absent,omitempty"`
}

// addition adds a number to the value of a key.
type addition struct {
	Key   json.RawMessage `json:"key"`
	Value json.RawMessage `json:"value"`
}

// put sets the value of a key.
type put struct {
	Key   json.RawMessage `json:"key"`
	Value json.RawMessage `json:"value"`
	TTL   duration        `json:"ttl,omitzero"`
}

// duration is a non-negative time.Duration whose JSON is a string such as "30s".
type duration time.Duration

// MarshalText implements encoding.TextMarshaler.
func (d duration) MarshalText() ([]byte, error) { return []byte(time.Duration(d).String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *duration) UnmarshalText(text []byte) error {
	v, err := time.ParseDuration(string(text))
	if err != nil || v < 0 {
		return fmt.Errorf("%.40q is not a duration such as 30s, 1500ms or 5m", text)
	}
	*d = duration(v)
	return nil
}

type mapWrite = collections.MapWrite[collections.JSON, collections.JSON]

// mapWrite validates and converts the transaction.
func (t *transaction) mapWrite() (w mapWrite, err error) {
	for i, x := range t.If {
		if x.Key == nil || (x.Value == nil) != x.Absent {
			return w, invalidf(fmt.Sprintf("if[%d]", i), `a condition needs a key, and either a value or "absent": true`)
		}
		w.If = append(w.If, collections.Condition[collections.JSON, collections.JSON]{Key: collections.JSON(x.Key), Value: collections.JSON(x.Value), Absent: x.Absent})
	}
	w.Add = make(map[collections.JSON]collections.JSON, len(t.Add))
	for i, x := range t.Add {
		if x.Key == nil || x.Value == nil || w.Add[collections.JSON(x.Key)] != "" {
			return w, invalidf(fmt.Sprintf("add[%d]", i), "an add needs a value, and a key that no other add has")
		}
		w.Add[collections.JSON(x.Key)] = collections.JSON(x.Value)
	}
	for i, x := range t.Put {
		if x.Key == nil || x.Value == nil {
			return w, invalidf(fmt.Sprintf("put[%d]", i), "a put needs a key and a value")
		}
		w.Put = append(w.Put, collections.MapPut[collections.JSON, collections.JSON]{Key: collections.JSON(x.Key), Value: collections.JSON(x.Value), TTL: time.Duration(x.TTL)})
	}
	for _, key := range t.Delete {
		w.Delete = append(w.Delete, collections.JSON(key))
	}
	return w, nil
}

const (
	// maxOperations limits the conditions, puts and deletes of a transaction, and thereby their memory.
	maxOperations = 210_000
	// operationMemory is the memory for each of them in addition to its text, in bytes.
	operationMemory = 320
)

// countOperations returns the number of elements in the lists of a transaction, without decoding them. It rejects a body
// that has too many.
func countOperations(body jsonvalue.Raw) (n int, err error) {
	if !json.Valid(body) {
		return 0, nil // Decoding reports the error before it allocates.
	}
	for _, list := range body.Members() {
		n += list.Len()
	}
	if n > maxOperations {
		return 0, fmt.Errorf("%w: the transaction has %d conditions, puts and deletes, and the limit is %d", groups.ErrTooLarge, n, maxOperations)
	}
	return n, nil
}

func applyTransaction(ctx context.Context, c *call) (response, error) {
	var t transaction
	if err := decodeLists(ctx, c, c.body.decodeObject, &t); err != nil {
		return response{}, err
	}
	w, err := t.mapWrite()
	if err != nil {
		return response{}, err
	}
	if len(w.Add)+len(w.Put) > 0 || c.params.isStep() { // Only a map with types records which condition has failed.
		if err := declareJSONValues(ctx, c); err != nil {
			return response{}, err
		}
	}
	o, err := remove(ctx, c, func() (writeResult, error) { return handleOf[*jsonMap](c).Apply(ctx, w) })
	if err != nil {
		return response{}, err
	}
	if c.collection.untyped() {
		o.Value, o.OK = firstUnmetWhenEmpty(w)
	}
	if !o.OK {
		p := preconditionFailed("", fmt.Sprintf("the condition on the key %.80s does not hold", o.Value))
		p.Field, p.Key = "if", rawJSON(o.Value)
		return response{}, p
	}
	return response{value: outcome{OK: true, Version: o.Version}}, nil
}

// declareJSONValues declares JSON values if the call's collection has no types.
func declareJSONValues(ctx context.Context, c *call) error {
	return c.collection.declareTypes(ctx, c.net, func() (jsoncollection.ClientOpener, error) {
		return jsoncollection.TypedClient(c.route.kind.Name, clientopt.JSON), nil
	})
}

// firstUnmetWhenEmpty evaluates the conditions of a write to an empty map. If one fails, it returns its key and false.
func firstUnmetWhenEmpty(w mapWrite) (key collections.JSON, ok bool) {
	for _, x := range w.If {
		if !x.Absent {
			return x.Key, false
		}
	}
	return "", true
}
