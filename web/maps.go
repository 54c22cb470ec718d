package web

import (
	"context"
	"encoding/json"
	"iter"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections"
)

// outcome is the answer to a write, see collections.Outcome.
type outcome struct {
	Value   any                 `json:"value"`
	OK      bool                `json:"ok"`
	Version collections.Version `json:"version"`
	Evicted bool                `json:"evicted,omitempty"` // a full queue did not keep the pushed entry
}

// outcomeOf makes the answer to a write.
func outcomeOf(o collections.Outcome[collections.JSON], err error) (answer, error) {
	if err != nil {
		return answer{}, err
	}
	return answer{value: outcome{Value: raw(o.Value), OK: o.OK, Version: o.Version, Evicted: o.Evicted}}, nil
}

// countOf makes the answer to a write of several elements.
func countOf(o collections.Outcome[int], err error) (answer, error) {
	return answer{value: outcome{Value: o.Value, OK: o.OK, Version: o.Version}}, err
}

// entry is an entry of a map.
type entry struct {
	Key   json.RawMessage `json:"key"`
	Value json.RawMessage `json:"value"`
}

// entries is a part of a map.
type entries struct {
	Entries []entry             `json:"entries"`
	Next    *string             `json:"next,omitempty"` // for the parameter after, if there are more
	Version collections.Version `json:"version"`
}

// Parameters that several kinds of collections have.
var (
	strongParam = param{"strong", flag, "Read what any node has committed before the request, not only what this one has applied."}
	ttlParam    = param{"ttl", span, "Remove the entry after this time."}
	prefixParam = param{"prefix", text, "Only what begins with this text."}
	afterParam  = param{"after", text, "Begin behind this one: next of the answer before."}
	limitParam  = param{"limit", number, "How many to return: 1000 if it is not given, and 10000 at most."}
)

const (
	limitUsual = 1000
	limitMost  = 10_000
	partMost   = 4 << 20 // bytes of keys and values in one answer, but for the last of them
)

func mapRoutes() []*route {
	return []*route{
		mapKind.list(),
		{method: "GET", path: "api/maps/{name}", does: "List entries in the order of their keys", serve: listMap, gives: entries{},
			params: []param{prefixParam, afterParam, limitParam, strongParam, timeoutParam}},
		{method: "GET", path: "api/maps/{name}/{key}", does: "Read the value of a key", serve: getEntry, gives: anyValue{},
			params: []param{strongParam, timeoutParam}},
		{method: "PUT", path: "api/maps/{name}/{key}", does: "Set the value of a key", serve: putEntry, takes: anyValue{}, gives: outcome{}, conditional: true,
			params: []param{ttlParam, timeoutParam}},
		{method: "DELETE", path: "api/maps/{name}/{key}", does: "Remove a key", serve: deleteEntry, gives: outcome{}, conditional: true,
			params: []param{timeoutParam}},
		{method: "POST", path: "api/maps/{name}/{key}/add", does: "Add the number in the body to the value of a key", serve: addToEntry, takes: oneOrTwo{}, gives: outcome{},
			params: []param{ttlParam, timeoutParam}},
		{method: "POST", path: "api/maps/{name}/clear", does: "Remove all entries", serve: clearOf[*jsonMap](mapKind), gives: outcome{},
			params: []param{timeoutParam}},
	}
}

func listMap(ctx context.Context, c *call) (answer, error) {
	m, err := open[*jsonMap](ctx, c, mapKind)
	if err != nil {
		return answer{}, err
	}
	out := entries{Entries: []entry{}, Version: m.Version()}
	rows, err := c.part(m)
	if err != nil {
		return answer{}, err
	}
	out.Next = c.page(rows, func(k, v collections.JSON) { out.Entries = append(out.Entries, entry{raw(k), raw(v)}) })
	return answer{value: out}, nil
}

// page adds as many rows as one answer may have. If there are more, it returns the key of the last one for the parameter after,
// which may be empty.
func (c *call) page(rows iter.Seq2[collections.JSON, collections.JSON], add func(k, v collections.JSON)) (next *string) {
	var last collections.JSON
	n, size, most := 0, 0, min(get(c, "limit", limitUsual), limitMost)
	for k, v := range rows {
		if n >= most || size > partMost {
			return new(plainText(last))
		}
		add(k, v)
		last, n, size = k, n+1, size+len(k)+len(v)
	}
	return nil
}

// table is a collection whose elements are in the order of their keys.
type table interface {
	All() iter.Seq2[collections.JSON, collections.JSON]
	Prefix(collections.JSON) iter.Seq2[collections.JSON, collections.JSON]
	Range(from, to collections.JSON) iter.Seq2[collections.JSON, collections.JSON]
}

// part returns the entries that the parameters prefix and after ask for.
func (c *call) part(t table) (iter.Seq2[collections.JSON, collections.JSON], error) {
	keys := c.schema().Keys
	prefix, after := get(c, "prefix", ""), get(c, "after", "")
	_, continues := c.params["after"]
	isText := description(keys) == "string"
	if prefix != "" && !isText && keys != "" {
		return nil, wrongf("prefix", "keys are %s, and only text has a prefix", description(keys))
	}
	from, err := fromPath(keys, after)
	if err != nil {
		return nil, err
	}
	switch {
	case !continues && prefix == "":
		return t.All(), nil
	case !continues:
		begin, err := quoted(prefix)
		return t.Prefix(begin), err
	case isText:
		return func(yield func(k, v collections.JSON) bool) {
			for k, v := range t.Range(from, `""`) {
				if k == from {
					continue
				}
				if name := plainText(k); !strings.HasPrefix(name, prefix) && name > prefix || !yield(k, v) {
					return
				}
			}
		}, nil
	}
	order, err := orderOf(keys)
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

// orderOf returns a function that makes texts of keys, which are in the order of the keys.
func orderOf(typ string) (func(collections.JSON) (string, error), error) {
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

// plainText returns what stands for a key in a path: the text of a string, and the JSON of all else.
func plainText(key collections.JSON) string {
	var s string
	if json.Unmarshal([]byte(key), &s) == nil {
		return s
	}
	return string(key)
}

func getEntry(ctx context.Context, c *call) (answer, error) {
	m, err := open[*jsonMap](ctx, c, mapKind)
	if err != nil {
		return answer{}, err
	}
	key, err := c.key()
	if err != nil {
		return answer{}, err
	}
	v, ok := m.Get(key)
	if !ok {
		return answer{}, c.noKey(key)
	}
	return answer{value: raw(v), etag: etagOf(v)}, nil
}

func (c *call) noKey(key collections.JSON) error {
	return noneAt(keyParam, "the %s %q has no %.80s", c.opened.place.kind, c.opened.place.name, key)
}

func putEntry(ctx context.Context, c *call) (answer, error) {
	m, err := open[*jsonMap](ctx, c, mapKind)
	if err != nil {
		return answer{}, err
	}
	key, value, err := c.keyAndValue(ctx)
	if err != nil {
		return answer{}, err
	}
	return c.write(ctx, m, &write{
		at: key, now: func() (collections.JSON, bool) { return m.Get(key) },
		any:   func() (written, error) { return m.Put(ctx, key, value, c.expiry()...) },
		first: func() (written, error) { return m.PutIfAbsent(ctx, key, value, c.expiry()...) },
		after: func(old collections.JSON) (written, error) {
			return m.CompareAndSwap(ctx, key, old, value, c.expiry()...)
		},
	})
}

// keyAndValue returns the key in the path and the value in the body.
func (c *call) keyAndValue(ctx context.Context) (key, value collections.JSON, err error) {
	s, err := c.typed(ctx)
	if err != nil {
		return "", "", err
	}
	if key, err = c.key(); err == nil {
		value, err = c.value(s.Values[0])
	}
	return key, value, err
}

func (c *call) expiry() []collections.PutOption {
	if ttl := get(c, "ttl", time.Duration(0)); ttl > 0 {
		return []collections.PutOption{collections.Expire(ttl)}
	}
	return nil
}

func deleteEntry(ctx context.Context, c *call) (answer, error) {
	m, err := open[*jsonMap](ctx, c, mapKind)
	if err != nil {
		return answer{}, err
	}
	key, err := c.key()
	if err != nil {
		return answer{}, err
	}
	return c.write(ctx, m, &write{
		at: key, now: func() (collections.JSON, bool) { return m.Get(key) },
		any:   func() (written, error) { return m.Delete(ctx, key) },
		after: func(old collections.JSON) (written, error) { return m.CompareAndDelete(ctx, key, old) },
	})
}

// oneIfEmpty makes an empty body the number 1, to count with.
func (c *call) oneIfEmpty() {
	if len(c.body) == 0 {
		c.body = []byte("1")
	}
}

func addToEntry(ctx context.Context, c *call) (answer, error) {
	m, err := open[*jsonMap](ctx, c, mapKind)
	if err != nil {
		return answer{}, err
	}
	c.oneIfEmpty()
	key, n, err := c.keyAndValue(ctx)
	if err != nil {
		return answer{}, err
	}
	return outcomeOf(m.Add(ctx, key, n, c.expiry()...))
}

// getFromMap implements kind.get.
func getFromMap(h handle, key collections.JSON) (version collections.Version, value collections.JSON) {
	version = steady(h, func() { value, _ = h.(*jsonMap).Get(key) })
	return version, value
}

// steady reads something, and returns a version that has it: what was read may be from a later one only if there are writes
// all the time.
func steady(h handle, read func()) (v collections.Version) {
	for range 10 {
		v = h.Version()
		if read(); h.Version() == v {
			break
		}
	}
	return v
}
