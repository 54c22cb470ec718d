package web

import (
	"context"
	"encoding/json"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
)

// outcome is the response to a write. See [collections.Outcome].
type outcome struct {
	Value   any                 `json:"value"`
	OK      bool                `json:"ok"`
	Version collections.Version `json:"version"`
	Evicted bool                `json:"evicted,omitempty"` // a full queue did not keep the pushed entry
	// EvictedKey is the key of the entry that a full queue has evicted.
	EvictedKey json.RawMessage `json:"evicted_key,omitempty"`
	// Duplicate is set if an earlier write with the same step was applied instead.
	Duplicate bool `json:"duplicate,omitempty"`
}

// writeResponse converts the result of a write to a response.
func writeResponse(o collections.Outcome[collections.JSON], err error) (response, error) {
	if err != nil {
		return response{}, err
	}
	return response{value: outcome{Value: rawJSON(o.Value), OK: o.OK, Version: o.Version, Evicted: o.Evicted, EvictedKey: json.RawMessage(o.EvictedKey)}}, nil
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
	Missing []int               `json:"missing,omitempty"` // positions in the keys parameter that have no entry
}

// Query parameters shared by several kinds of collections.
var (
	strongParam = param{"strong", boolParam, "By default, a read is linearizable, and fails without a quorum. With false, it needs no quorum and may return stale data."}
	ttlParam    = param{"ttl", durationParam, "Time to live (TTL). The entry expires after this duration."}
	prefixParam = param{"prefix", stringParam, "Return only keys with this prefix."}
	afterParam  = param{"after", stringParam, "Start after this key. Pass the next field of the previous page."}
	keysParam   = param{"keys", stringParam, "A JSON array of keys to read at one point in time, instead of a page. The entries have the order of the array, and missing has the positions of the other keys."}
	limitParam  = param{"limit", intParam, "Page size. The default is 1000 and the maximum is 10000."}
)

const (
	defaultLimit = 1000
	maxLimit     = 10_000
)

func mapRoutes() []*route {
	return []*route{
		mapKind.listRoute(),
		{method: "GET", path: "api/maps/{name}", summary: "List entries in key order", serve: listMap, response: entries{},
			params: []param{prefixParam, afterParam, limitParam, keysParam, strongParam, timeoutParam}},
		{method: "GET", path: "api/maps/{name}/{key}", summary: "Read the value of a key", serve: getHandler[*jsonMap], response: anyValue{},
			params: []param{strongParam, timeoutParam}},
		{method: "PUT", path: "api/maps/{name}/{key}", summary: "Set the value of a key", serve: putEntry, request: anyValue{}, response: outcome{}, conditional: true,
			params: []param{ttlParam, updateParam, timeoutParam}},
		{method: "DELETE", path: "api/maps/{name}/{key}", summary: "Remove a key", serve: deleteEntry, response: outcome{}, conditional: true,
			params: []param{timeoutParam}},
		{method: "POST", path: "api/maps/{name}/{key}/add", summary: "Add the number in the request body to the value of a key", serve: addToEntry, request: numberValue{}, response: outcome{},
			params: []param{ttlParam, timeoutParam}},
		{method: "POST", path: "api/maps/{name}/delete-prefix", summary: "Remove the keys with a prefix atomically", serve: deletePrefix, response: outcome{},
			params: []param{requiredPrefixParam, timeoutParam}, required: []param{requiredPrefixParam}},
		{method: "POST", path: "api/maps/{name}/clear", summary: "Remove all entries", serve: clearHandler[*jsonMap], response: outcome{},
			params: []param{timeoutParam}},
		{method: "POST", path: "api/maps/{name}/txn", summary: "Add to, put and delete several keys atomically; responds with 412 if a condition does not hold", serve: applyTransaction, request: transaction{}, response: outcome{},
			params: []param{timeoutParam}},
	}
}

func listMap(ctx context.Context, c *call) (response, error) {
	if c.params.hasAny(keysParam) {
		return getEntries(ctx, c)
	}
	query, err := c.collection.pageQuery(c.params)
	if err != nil {
		return response{}, err
	}
	page, err := handleOf[*jsonMap](c).Page(ctx, query)
	out := entries{Entries: make([]entry, len(page.Items)), Version: page.Version}
	for i, x := range page.Items {
		out.Entries[i] = entry{rawJSON(x.Key), rawJSON(x.Value)}
	}
	if page.More {
		out.Next = new(keyString(page.Items[len(page.Items)-1].Key))
	}
	return response{value: out}, err
}

// getEntries reads the entries that the keys parameter selects.
func getEntries(ctx context.Context, c *call) (response, error) {
	if c.params.hasAny(prefixParam, afterParam, limitParam) {
		return response{}, invalidf(keysParam.name, "keys cannot be combined with prefix, after or limit")
	}
	list, err := jsonvalue.Check([]byte(queryParam(c.params, keysParam.name, "")))
	if err != nil || !list.IsArray() {
		return response{}, invalidf(keysParam.name, `keys must be a JSON array such as ["a","b"]`)
	}
	var keys []collections.JSON
	for _, element := range list.Elements() {
		text := string(element) // as in the key parameter, which has no quotes around a string
		if element.IsString() {
			text = element.Text()
		}
		key, err := parseKey(c.collection.types.Keys, text)
		if err != nil {
			return response{}, err
		}
		keys = append(keys, key)
	}
	found, err := handleOf[*jsonMap](c).GetMany(ctx, keys...)
	out := entries{Entries: make([]entry, 0, len(found))}
	for i, x := range found {
		out.Version = x.Version
		if x.OK {
			out.Entries = append(out.Entries, entry{rawJSON(keys[i]), rawJSON(x.Value)})
		} else {
			out.Missing = append(out.Missing, i)
		}
	}
	return response{value: out}, err
}

// pageQuery returns the page of a map or a set that the prefix, after and limit parameters select.
func (h *heldCollection) pageQuery(q queryValues) (query collections.PageQuery[collections.JSON], err error) {
	query.Limit = q.limit()
	if h.untyped() {
		return query, nil
	}
	if prefix := queryParam(q, "prefix", ""); prefix != "" {
		text, err := h.parsePrefix(prefix)
		if err != nil {
			return query, err
		}
		query.Prefix = &text
	}
	if after, ok := q["after"].(string); ok {
		query.After = new(collections.JSON)
		*query.After, err = parseKey(h.types.Keys, after)
	}
	return query, err
}

// keyString returns the form of a key used in URLs: a string without quotes, and JSON for any other type.
func keyString(key collections.JSON) string {
	var s string
	if json.Unmarshal([]byte(key), &s) == nil {
		return s
	}
	return string(key)
}

// getHandler is the route handler that reads the value of a key.
func getHandler[H interface {
	handle
	Get(context.Context, collections.JSON) (collections.JSON, bool, error)
}](ctx context.Context, c *call) (response, error) {
	key, err := c.key()
	if err != nil {
		return response{}, err
	}
	v, ok, err := handleOf[H](c).Get(ctx, key)
	if err := c.collection.key.checkFound(key, ok, err); err != nil {
		return response{}, err
	}
	return valueResponse(v), nil
}

// valueResponse returns the response to the read of a value.
func valueResponse(v collections.JSON) response {
	return response{value: storedJSON(v), etag: etagOf(v)}
}

// checkFound returns the error for the read of a key.
func (k collectionKey) checkFound(key collections.JSON, found bool, err error) error {
	if err == nil && !found {
		return notFoundf(keyParam, "the %s %q has no %.80s", k.kind, k.name, key)
	}
	return err
}

func putEntry(ctx context.Context, c *call) (response, error) {
	key, value, err := c.keyAndValue(ctx)
	if err != nil {
		return response{}, err
	}
	if queryParam(c.params, updateParam.name, false) {
		return updateEntry(ctx, c, key, value)
	}
	m, opts := handleOf[*jsonMap](c), c.params.putOptions()
	return c.conditionalWrite(ctx, &writeOp{
		key: key, reported: value, load: func() (collections.JSON, bool, error) { return m.Get(ctx, key) },
		always:   func() (writeResult, error) { return m.Put(ctx, key, value, opts...) },
		ifAbsent: func() (writeResult, error) { return m.PutIfAbsent(ctx, key, value, opts...) },
		ifEqual: func(ctx context.Context, old collections.JSON) (writeResult, error) {
			return m.CompareAndSwap(ctx, key, old, value, opts...)
		},
	})
}

// keyAndValue returns the key in the path and the value in the body.
func (c *call) keyAndValue(ctx context.Context) (key, value collections.JSON, err error) {
	if value, err = c.bodyValue(ctx); err == nil {
		key, err = c.key()
	}
	return key, value, err
}

// bodyValue converts the request body to the value type of the call's collection.
func (c *call) bodyValue(ctx context.Context) (collections.JSON, error) {
	if err := c.ensureTypes(ctx); err != nil {
		return "", err
	}
	return c.body.as(c.collection.types.Values[0])
}

func (q queryValues) putOptions() []collections.PutOption {
	if ttl := queryParam(q, "ttl", time.Duration(0)); ttl > 0 {
		return []collections.PutOption{collections.TTL(ttl)}
	}
	return nil
}

func deleteEntry(ctx context.Context, c *call) (response, error) {
	m := handleOf[*jsonMap](c)
	return c.deleteKey(ctx, m.Get, m.Delete, m.CompareAndDelete)
}

// deleteKey removes the key in the path, subject to the request's preconditions.
func (c *call) deleteKey(ctx context.Context,
	get func(context.Context, collections.JSON) (collections.JSON, bool, error),
	always func(context.Context, collections.JSON) (writeResult, error),
	ifEqual func(ctx context.Context, key, old collections.JSON) (writeResult, error),
) (response, error) {
	key, err := c.key()
	if err != nil {
		return response{}, err
	}
	return c.conditionalWrite(ctx, &writeOp{
		key: key, load: func() (collections.JSON, bool, error) { return get(ctx, key) },
		always: func() (writeResult, error) {
			return remove(ctx, c, func() (writeResult, error) { return always(ctx, key) })
		},
		ifEqual: func(ctx context.Context, old collections.JSON) (writeResult, error) { return ifEqual(ctx, key, old) },
	})
}

func addToEntry(ctx context.Context, c *call) (response, error) {
	c.body.defaultIncrement()
	key, n, err := c.keyAndValue(ctx)
	if err != nil {
		return response{}, err
	}
	return writeResponse(handleOf[*jsonMap](c).Add(ctx, key, n, c.params.putOptions()...))
}

// getFromMap implements kind.get.
func getFromMap(ctx context.Context, h handle, key collections.JSON) (writeResult, error) {
	return h.(*jsonMap).Lookup(ctx, key)
}
