package web

import (
	"context"
	"encoding/json"
	"iter"
	"strconv"

	"github.com/mosaik-go/mosaik/collections"
)

// elements is one page of a set or a list.
type elements struct {
	Elements []json.RawMessage   `json:"elements"`
	Next     *string             `json:"next,omitempty"` // value for the after parameter; nil on the last page
	Version  collections.Version `json:"version"`
}

func setRoutes() []*route {
	wait := []param{timeoutParam}
	return []*route{
		setKind.listRoute(),
		{method: "GET", path: "api/sets/{name}", summary: "List elements in order", serve: listSet, response: elements{},
			params: []param{prefixParam, afterParam, limitParam, strongParam, timeoutParam}},
		{method: "GET", path: "api/sets/{name}/{key}", summary: "Check whether the set contains an element; responds with true or 404", serve: hasElement, response: true, params: []param{strongParam, timeoutParam}},
		{method: "PUT", path: "api/sets/{name}/{key}", summary: "Add an element", serve: addElement, response: outcome{}, params: []param{ttlParam, timeoutParam}},
		{method: "DELETE", path: "api/sets/{name}/{key}", summary: "Remove an element", serve: removeElement, response: outcome{}, params: wait},
		{method: "POST", path: "api/sets/{name}/clear", summary: "Remove all elements", serve: clearHandler[*jsonSet](setKind), response: outcome{}, params: wait},
	}
}

func listRoutes() []*route {
	wait := []param{timeoutParam}
	return []*route{
		listKind.listRoute(),
		{method: "GET", path: "api/lists/{name}", summary: "List elements in order", serve: listList, response: elements{},
			params: []param{{"after", intParam, "Start after this position."}, limitParam, strongParam, timeoutParam}},
		{method: "POST", path: "api/lists/{name}", summary: "Append the request body", serve: pushBack, request: anyValue{}, response: outcome{}, params: wait},
		{method: "POST", path: "api/lists/{name}/clear", summary: "Remove all elements", serve: clearHandler[*jsonList](listKind), response: outcome{}, params: wait},
		{method: "POST", path: "api/lists/{name}/pop", summary: "Remove and return the first or last element", serve: popElement, response: outcome{},
			params: []param{{"last", boolParam, "Remove the last element instead of the first."}, timeoutParam}},
		{method: "GET", path: "api/lists/{name}/{position}", summary: "Read the element at a zero-based position", serve: getElement, response: anyValue{}, params: []param{strongParam, timeoutParam}},
		{method: "PUT", path: "api/lists/{name}/{position}", summary: "Replace the element at a position", serve: setElement, request: anyValue{}, response: outcome{}, conditional: true, params: wait},
		{method: "POST", path: "api/lists/{name}/{position}", summary: "Insert the request body at a position", serve: insertElement, request: anyValue{}, response: outcome{}, params: wait},
		{method: "DELETE", path: "api/lists/{name}/{position}", summary: "Remove the element at a position", serve: removeListElement, response: outcome{}, conditional: true, params: wait},
	}
}

func cellRoutes() []*route {
	read, wait := []param{strongParam, timeoutParam}, []param{timeoutParam}
	return []*route{
		cellKind.listRoute(),
		{method: "GET", path: "api/cells/{name}", summary: "Read the value", serve: loadHandler[*jsonCell](cellKind), response: anyValue{}, params: read},
		{method: "PUT", path: "api/cells/{name}", summary: "Set the value", serve: storeInCell, request: anyValue{}, response: outcome{}, conditional: true, params: wait},
		{method: "DELETE", path: "api/cells/{name}", summary: "Remove the value", serve: clearCell, response: outcome{}, conditional: true, params: wait},
		{method: "POST", path: "api/cells/{name}/add", summary: "Add the number in the request body to the value", serve: addToCell, request: numberValue{}, response: outcome{}, params: wait},
		onceKind.listRoute(),
		{method: "GET", path: "api/onces/{name}", summary: "Read the value", serve: loadHandler[*jsonOnce](onceKind), response: anyValue{}, params: read},
		{method: "PUT", path: "api/onces/{name}", summary: "Set the value unless it is already set; ok reports whether this request set it", serve: storeOnce, request: anyValue{}, response: outcome{}, conditional: true, params: wait},
	}
}

// clearHandler returns a route handler that removes all elements of a collection of kind k.
func clearHandler[H interface {
	handle
	Clear(context.Context) (collections.Outcome[int], error)
}](k *kind) func(context.Context, *call) (response, error) {
	return func(ctx context.Context, c *call) (response, error) {
		h, err := openCollection[H](ctx, c, k)
		if err != nil {
			return response{}, err
		}
		return countResponse(h.Clear(ctx))
	}
}

// setTable adapts a set to the table interface. All values are empty.
type setTable struct{ *jsonSet }

func withEmptyValues(seq iter.Seq[collections.JSON]) iter.Seq2[collections.JSON, collections.JSON] {
	return func(yield func(k, v collections.JSON) bool) {
		for k := range seq {
			if !yield(k, "") {
				return
			}
		}
	}
}

func (s setTable) All() iter.Seq2[collections.JSON, collections.JSON] {
	return withEmptyValues(s.jsonSet.All())
}

func (s setTable) Prefix(p collections.JSON) iter.Seq2[collections.JSON, collections.JSON] {
	return withEmptyValues(s.jsonSet.Prefix(p))
}

func (s setTable) Range(from, to collections.JSON) iter.Seq2[collections.JSON, collections.JSON] {
	return withEmptyValues(s.jsonSet.Range(from, to))
}

func listSet(ctx context.Context, c *call) (response, error) {
	s, err := openCollection[*jsonSet](ctx, c, setKind)
	if err != nil {
		return response{}, err
	}
	out := elements{Elements: []json.RawMessage{}, Version: s.Version()}
	rows, err := c.scan(setTable{s})
	if err != nil {
		return response{}, err
	}
	out.Next = c.paginate(rows, func(k, _ collections.JSON) { out.Elements = append(out.Elements, rawJSON(k)) })
	return response{value: out}, nil
}

// getFromSet implements kind.get.
func getFromSet(h handle, key collections.JSON) (version collections.Version, value collections.JSON) {
	version = readAtVersion(h, func() {
		if value = ""; h.(*jsonSet).Has(key) {
			value = "true"
		}
	})
	return version, value
}

func hasElement(ctx context.Context, c *call) (response, error) {
	s, err := openCollection[*jsonSet](ctx, c, setKind)
	if err != nil {
		return response{}, err
	}
	x, err := c.key()
	if err != nil {
		return response{}, err
	}
	if !s.Has(x) {
		return response{}, c.keyNotFound(x)
	}
	return response{value: true}, nil
}

func addElement(ctx context.Context, c *call) (response, error) {
	s, err := openCollection[*jsonSet](ctx, c, setKind)
	if err != nil {
		return response{}, err
	}
	if _, err := c.ensureTypes(ctx); err != nil {
		return response{}, err
	}
	x, err := c.key()
	if err != nil {
		return response{}, err
	}
	return writeResponse(s.Add(ctx, x, c.putOptions()...))
}

func removeElement(ctx context.Context, c *call) (response, error) {
	s, err := openCollection[*jsonSet](ctx, c, setKind)
	if err != nil {
		return response{}, err
	}
	x, err := c.key()
	if err != nil {
		return response{}, err
	}
	return writeResponse(s.Remove(ctx, x))
}

func listList(ctx context.Context, c *call) (response, error) {
	l, err := openCollection[*jsonList](ctx, c, listKind)
	if err != nil {
		return response{}, err
	}
	out := elements{Elements: []json.RawMessage{}, Version: l.Version()}
	after := queryParam(c, "after", -1)
	out.Next = c.paginate(func(yield func(k, v collections.JSON) bool) {
		for i, v := range l.All() {
			if i > after && !yield(collections.JSON(strconv.Itoa(i)), v) {
				return
			}
		}
	}, func(_, v collections.JSON) { out.Elements = append(out.Elements, rawJSON(v)) })
	return response{value: out}, nil
}

func pushBack(ctx context.Context, c *call) (response, error) {
	l, v, err := listAndValue(ctx, c)
	if err != nil {
		return response{}, err
	}
	return writeResponse(l.PushBack(ctx, v))
}

// listAndValue opens the list and converts the request body to its element type.
func listAndValue(ctx context.Context, c *call) (*jsonList, collections.JSON, error) {
	l, err := openCollection[*jsonList](ctx, c, listKind)
	if err != nil {
		return nil, "", err
	}
	v, err := c.bodyValue(ctx)
	return l, v, err
}

// bodyValue converts the request body to the value type of the call's collection.
func (c *call) bodyValue(ctx context.Context) (collections.JSON, error) {
	s, err := c.ensureTypes(ctx)
	if err != nil {
		return "", err
	}
	return c.bodyAs(s.Values[0])
}

func popElement(ctx context.Context, c *call) (response, error) {
	l, err := openCollection[*jsonList](ctx, c, listKind)
	if err != nil {
		return response{}, err
	}
	if queryParam(c, "last", false) {
		return writeResponse(l.PopBack(ctx))
	}
	return writeResponse(l.PopFront(ctx))
}

// position parses the list index in the path.
func (c *call) position() (int, error) {
	n, err := intParam.parse("position", []string{c.pathParams["position"]})
	if err != nil {
		return 0, err
	}
	return n.(int), nil
}

func (c *call) positionNotFound(i int) error {
	return notFoundf("position", "the list %q has no position %d", c.collection.key.name, i)
}

func getElement(ctx context.Context, c *call) (response, error) {
	l, err := openCollection[*jsonList](ctx, c, listKind)
	if err != nil {
		return response{}, err
	}
	i, err := c.position()
	if err != nil {
		return response{}, err
	}
	v, ok := l.Get(i)
	if !ok {
		return response{}, c.positionNotFound(i)
	}
	return response{value: rawJSON(v), etag: etagOf(v)}, nil
}

func setElement(ctx context.Context, c *call) (response, error) {
	l, v, err := listAndValue(ctx, c)
	if err != nil {
		return response{}, err
	}
	return c.writeElement(ctx, l, func(ctx context.Context, l *jsonList, i int) (writeResult, error) { return l.Set(ctx, i, v) })
}

func removeListElement(ctx context.Context, c *call) (response, error) {
	l, err := openCollection[*jsonList](ctx, c, listKind)
	if err != nil {
		return response{}, err
	}
	return c.writeElement(ctx, l, func(ctx context.Context, l *jsonList, i int) (writeResult, error) { return l.Remove(ctx, i) })
}

func insertElement(ctx context.Context, c *call) (response, error) {
	l, v, err := listAndValue(ctx, c)
	if err != nil {
		return response{}, err
	}
	return c.writeElement(ctx, l, func(ctx context.Context, l *jsonList, i int) (writeResult, error) { return l.Insert(ctx, i, v) })
}

// writeElement applies change at the list index in the path, subject to the request's preconditions.
func (c *call) writeElement(ctx context.Context, l *jsonList, change func(context.Context, *jsonList, int) (writeResult, error)) (response, error) {
	i, err := c.position()
	if err != nil {
		return response{}, err
	}
	return c.conditionalWrite(ctx, l, &writeOp{
		key: collections.JSON(strconv.Itoa(i)), load: func() (collections.JSON, bool) { return l.Get(i) },
		always: func() (writeResult, error) {
			o, err := change(ctx, l, i)
			if err == nil && !o.OK {
				err = c.positionNotFound(i)
			}
			return o, err
		},
		ifEqual: func(old collections.JSON) (o writeResult, err error) {
			version, err := l.Tx(ctx, func(ctx context.Context, l *jsonList) error {
				if o = (writeResult{}); !equals(old)(l.Get(i)) {
					return nil
				}
				o, err = change(ctx, l, i)
				return err
			})
			o.Version = version
			return o, err
		},
	})
}

// loadHandler returns a route handler that reads the value of a cell or a once.
func loadHandler[H interface {
	handle
	Load() (collections.JSON, bool)
}](k *kind) func(context.Context, *call) (response, error) {
	return func(ctx context.Context, c *call) (response, error) {
		h, err := openCollection[H](ctx, c, k)
		if err != nil {
			return response{}, err
		}
		v, ok := h.Load()
		if !ok {
			return response{}, notFoundf("value", "the %s %q has no value", k.name, c.collection.key.name)
		}
		return response{value: rawJSON(v), etag: etagOf(v)}, nil
	}
}

func storeInCell(ctx context.Context, c *call) (response, error) {
	h, err := openCollection[*jsonCell](ctx, c, cellKind)
	if err != nil {
		return response{}, err
	}
	v, err := c.bodyValue(ctx)
	if err != nil {
		return response{}, err
	}
	return c.conditionalWrite(ctx, h, &writeOp{
		load:     h.Load,
		always:   func() (writeResult, error) { return h.Store(ctx, v) },
		ifAbsent: func() (writeResult, error) { return h.StoreIfEmpty(ctx, v) },
		ifEqual:  func(old collections.JSON) (writeResult, error) { return h.CompareAndSwap(ctx, old, v) },
	})
}

func clearCell(ctx context.Context, c *call) (response, error) {
	h, err := openCollection[*jsonCell](ctx, c, cellKind)
	if err != nil {
		return response{}, err
	}
	return c.conditionalWrite(ctx, h, &writeOp{
		load:    h.Load,
		always:  func() (writeResult, error) { return h.Clear(ctx) },
		ifEqual: func(old collections.JSON) (writeResult, error) { return h.CompareAndClear(ctx, old) },
	})
}

func storeOnce(ctx context.Context, c *call) (response, error) {
	h, err := openCollection[*jsonOnce](ctx, c, onceKind)
	if err != nil {
		return response{}, err
	}
	v, err := c.bodyValue(ctx)
	if err != nil {
		return response{}, err
	}
	store := func() (writeResult, error) { return h.Store(ctx, v) }
	return c.conditionalWrite(ctx, h, &writeOp{load: h.Load, always: store, ifAbsent: store})
}

func addToCell(ctx context.Context, c *call) (response, error) {
	h, err := openCollection[*jsonCell](ctx, c, cellKind)
	if err != nil {
		return response{}, err
	}
	c.defaultIncrement()
	n, err := c.bodyValue(ctx)
	if err != nil {
		return response{}, err
	}
	return writeResponse(h.Add(ctx, n))
}
