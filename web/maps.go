package web

import (
	"context"
	"encoding/json"
	"iter"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/jsoncollection"
)

// outcome is the response to a write. See [collections.Outcome].
type outcome struct {
	Value   any                 `json:"value"`
	OK      bool                `json:"ok"`
	Version collections.Version `json:"version"`
	Evicted bool                `json:"evicted,omitempty"` // a full queue did not keep the pushed entry
}

// writeResponse converts the result of a write to a response.
func writeResponse(o collections.Outcome[collections.JSON], err error) (response, error) {
	if err != nil {
		return response{}, err
	}
	return response{value: outcome{Value: rawJSON(o.Value), OK: o.OK, Version: o.Version, Evicted: o.Evicted}}, nil
}

// countResponse converts the result of a bulk write to a response.
func countResponse(o collections.Outcome[int], err error) (response, error) {
	return response{value: outcome{Value: o.Value, OK: o.OK, Version: o.Version}}, err
}

// entry is an entry of a map.
type entry struct {
	Key   json.RawMessage `json:"key"`
	Value json.RawMessage `json:"value"`
}

// entries is one page of a map.
type entries struct {
	Entries []entry             `json:"entries"`
	Next    *string             `json:"next,omitempty"` // value for the after parameter; nil on the last page
	Version collections.Version `json:"version"`
}

// Query parameters shared by several kinds of collections.
var (
	strongParam = param{"strong", boolParam, "Perform a linearizable read, which reflects every write committed before the request."}
	ttlParam    = param{"ttl", durationParam, "Time to live (TTL). The entry expires after this duration."}
	prefixParam = param{"prefix", stringParam, "Return only keys with this prefix."}
	afterParam  = param{"after", stringParam, "Start after this key. Pass the next field of the previous page."}
	limitParam  = param{"limit", intParam, "Page size. The default is 1000 and the maximum is 10000."}
)

const (
	defaultLimit = 1000
	maxLimit     = 10_000
	maxPageBytes = 4 << 20 // size of the keys and values in a page, excluding the last entry
)

func mapRoutes() []*route {
	return []*route{
		mapKind.listRoute(),
		{method: "GET", path: "api/maps/{name}", summary: "List entries in key order", serve: listMap, response: entries{},
			params: []param{prefixParam, afterParam, limitParam, strongParam, timeoutParam}},
		{method: "GET", path: "api/maps/{name}/{key}", summary: "Read the value of a key", serve: getEntry, response: anyValue{},
			params: []param{strongParam, timeoutParam}},
		{method: "PUT", path: "api/maps/{name}/{key}", summary: "Set the value of a key", serve: putEntry, request: anyValue{}, response: outcome{}, conditional: true,
			params: []param{ttlParam, timeoutParam}},
		{method: "DELETE", path: "api/maps/{name}/{key}", summary: "Remove a key", serve: deleteEntry, response: outcome{}, conditional: true,
			params: []param{timeoutParam}},
		{method: "POST", path: "api/maps/{name}/{key}/add", summary: "Add the number in the request body to the value of a key", serve: addToEntry, request: numberValue{}, response: outcome{},
			params: []param{ttlParam, timeoutParam}},
		{method: "POST", path: "api/maps/{name}/clear", summary: "Remove all entries", serve: clearHandler[*jsonMap](mapKind), response: outcome{},
			params: []param{timeoutParam}},
	}
}

func listMap(ctx context.Context, c *call) (response, error) {
	m, err := openCollection[*jsonMap](ctx, c, mapKind)
	if err != nil {
		return response{}, err
	}
	out := entries{Entries: []entry{}, Version: m.Version()}
	rows, err := c.scan(m)
	if err != nil {
		return response{}, err
	}
	out.Next = c.paginate(rows, func(k, v collections.JSON) { out.Entries = append(out.Entries, entry{rawJSON(k), rawJSON(v)}) })
	return response{value: out}, nil
}

// paginate passes one page of rows to add. If more rows remain, it returns the last key added, which is the value for
// the after parameter and may be the empty string.
func (c *call) paginate(rows iter.Seq2[collections.JSON, collections.JSON], add func(k, v collections.JSON)) (next *string) {
	var last collections.JSON
	n, size, limit := 0, 0, min(queryParam(c, "limit", defaultLimit), maxLimit)
	for k, v := range rows {
		if n >= limit || size > maxPageBytes {
			return new(keyString(last))
		}
		add(k, v)
		last, n, size = k, n+1, size+len(k)+len(v)
	}
	return nil
}

// table is a collection that iterates in key order.
type table interface {
	All() iter.Seq2[collections.JSON, collections.JSON]
	Prefix(collections.JSON) iter.Seq2[collections.JSON, collections.JSON]
	Range(from, to collections.JSON) iter.Seq2[collections.JSON, collections.JSON]
}

// scan returns the entries selected by the prefix and after parameters.
func (c *call) scan(t table) (iter.Seq2[collections.JSON, collections.JSON], error) {
	keys := c.schema().Keys
	prefix, after := queryParam(c, "prefix", ""), queryParam(c, "after", "")
	_, continues := c.params["after"]
	stringKeys := jsoncollection.TypeDescription(keys) == "string"
	if prefix != "" && !stringKeys && keys != "" {
		return nil, invalidf("prefix", "prefix requires string keys, but the key type is %s", jsoncollection.TypeDescription(keys))
	}
	from, err := parseKey(keys, after)
	if err != nil {
		return nil, err
	}
	switch {
	case !continues && prefix == "":
		return t.All(), nil
	case !continues:
		start, err := jsonString(prefix)
		return t.Prefix(start), err
	case stringKeys:
		return func(yield func(k, v collections.JSON) bool) {
			for k, v := range t.Range(from, `""`) {
				if k == from {
					continue
				}
				if name := keyString(k); !strings.HasPrefix(name, prefix) && name > prefix || !yield(k, v) {
					return
				}
			}
		}, nil
	}
	order, err := sortKeyFunc(keys)
	if err != nil {
		return nil, err
	}
	bound, err := order(from)
	if err != nil {
		return nil, err
	}
	return func(yield func(k, v collections.JSON) bool) {
		for k, v := range t.All() {
			if at, err := order(k); err == nil && at > bound && !yield(k, v) {
				return
			}
		}
	}, nil
}

// sortKeyFunc returns a function that maps keys of type typ to strings that sort in the same order.
func sortKeyFunc(typ string) (func(collections.JSON) (string, error), error) {
	name, description, _ := strings.Cut(typ, " ")
	keys, err := codec.JSON(name, description)
	if err != nil {
		return nil, err
	}
	order, err := codec.OrderingOf(name, description)
	return func(k collections.JSON) (string, error) {
		key := json.RawMessage(k)
		encoded, err := keys.Append(nil, &key)
		if err == nil {
			encoded, err = order.Append(nil, encoded)
		}
		return string(encoded), err
	}, err
}

// keyString returns the form of a key used in URLs: a string without quotes, and JSON for any other type.
func keyString(key collections.JSON) string {
	var s string
	if json.Unmarshal([]byte(key), &s) == nil {
		return s
	}
	return string(key)
}

func getEntry(ctx context.Context, c *call) (response, error) {
	m, err := openCollection[*jsonMap](ctx, c, mapKind)
	if err != nil {
		return response{}, err
	}
	key, err := c.key()
	if err != nil {
		return response{}, err
	}
	v, ok := m.Get(key)
	if !ok {
		return response{}, c.keyNotFound(key)
	}
	return response{value: rawJSON(v), etag: etagOf(v)}, nil
}

func (c *call) keyNotFound(key collections.JSON) error {
	return notFoundf(keyParam, "the %s %q has no %.80s", c.collection.key.kind, c.collection.key.name, key)
}

func putEntry(ctx context.Context, c *call) (response, error) {
	m, err := openCollection[*jsonMap](ctx, c, mapKind)
	if err != nil {
		return response{}, err
	}
	key, value, err := c.keyAndValue(ctx)
	if err != nil {
		return response{}, err
	}
	return c.conditionalWrite(ctx, m, &writeOp{
		key: key, load: func() (collections.JSON, bool) { return m.Get(key) },
		always:   func() (writeResult, error) { return m.Put(ctx, key, value, c.putOptions()...) },
		ifAbsent: func() (writeResult, error) { return m.PutIfAbsent(ctx, key, value, c.putOptions()...) },
		ifEqual: func(old collections.JSON) (writeResult, error) {
			return m.CompareAndSwap(ctx, key, old, value, c.putOptions()...)
		},
	})
}

// keyAndValue returns the key in the path and the value in the body.
func (c *call) keyAndValue(ctx context.Context) (key, value collections.JSON, err error) {
	s, err := c.ensureTypes(ctx)
	if err != nil {
		return "", "", err
	}
	if key, err = c.key(); err == nil {
		value, err = c.bodyAs(s.Values[0])
	}
	return key, value, err
}

func (c *call) putOptions() []collections.PutOption {
	if ttl := queryParam(c, "ttl", time.Duration(0)); ttl > 0 {
		return []collections.PutOption{collections.TTL(ttl)}
	}
	return nil
}

func deleteEntry(ctx context.Context, c *call) (response, error) {
	m, err := openCollection[*jsonMap](ctx, c, mapKind)
	if err != nil {
		return response{}, err
	}
	key, err := c.key()
	if err != nil {
		return response{}, err
	}
	return c.conditionalWrite(ctx, m, &writeOp{
		key: key, load: func() (collections.JSON, bool) { return m.Get(key) },
		always:  func() (writeResult, error) { return m.Delete(ctx, key) },
		ifEqual: func(old collections.JSON) (writeResult, error) { return m.CompareAndDelete(ctx, key, old) },
	})
}

// defaultIncrement replaces an empty request body with 1.
func (c *call) defaultIncrement() {
	if len(c.body) == 0 {
		c.body = []byte("1")
	}
}

func addToEntry(ctx context.Context, c *call) (response, error) {
	m, err := openCollection[*jsonMap](ctx, c, mapKind)
	if err != nil {
		return response{}, err
	}
	c.defaultIncrement()
	key, n, err := c.keyAndValue(ctx)
	if err != nil {
		return response{}, err
	}
	return writeResponse(m.Add(ctx, key, n, c.putOptions()...))
}

// getFromMap implements kind.get.
func getFromMap(h handle, key collections.JSON) (version collections.Version, value collections.JSON) {
	version = readAtVersion(h, func() { value, _ = h.(*jsonMap).Get(key) })
	return version, value
}

// readAtVersion calls read and returns the version of the collection that it saw. If writes interfere with every
// attempt, the data read may be newer than the returned version.
func readAtVersion(h handle, read func()) (v collections.Version) {
	for range 10 {
		v = h.Version()
		if read(); h.Version() == v {
			break
		}
	}
	return v
}
