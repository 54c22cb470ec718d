package web

import (
	"context"
	"encoding/json"
	"strconv"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

// elements is one page of a set or a list.
type elements struct {
	Elements []json.RawMessage `json:"elements"`
	Next     *string           `json:"next,omitempty"` // value for the after parameter; nil on the last page
	// Cursor replaces Next for a list. With it, the next page neither skips nor repeats elements if others were added or removed.
	Cursor  string              `json:"cursor,omitempty"`
	Version collections.Version `json:"version"`
}

func setRoutes() []*route {
	wait := []param{timeoutParam}
	return []*route{
		setKind.listRoute(),
		{method: "GET", path: "api/sets/{name}", summary: "List elements in order", serve: listSet, response: elements{},
			params: []param{prefixParam, afterParam, limitParam, strongParam, timeoutParam}},
		{method: "GET", path: "api/sets/{name}/{key}", summary: "Check whether the set contains an element; responds with true or 404", serve: hasElement, response: true, params: []param{strongParam, timeoutParam}},
		{method: "PUT", path: "api/sets/{name}/{key}", summary: "Add an element", serve: addElement, response: outcome{}, params: []param{ttlParam, timeoutParam}},
		{method: "DELETE", path: "api/sets/{name}/{key}", summary: "Remove an element", serve: removeHandler((*jsonSet).Remove), response: outcome{}, params: wait},
		{method: "POST", path: "api/sets/{name}/clear", summary: "Remove all elements", serve: clearHandler[*jsonSet], response: outcome{}, params: wait},
	}
}

func listRoutes() []*route {
	wait := []param{timeoutParam}
	return []*route{
		listKind.listRoute(),
		{method: "GET", path: "api/lists/{name}", summary: "List elements in order", serve: listList, response: elements{},
			params: []param{{"after", cursorParam, "The cursor field of the previous page, or the position after which to start."}, limitParam, strongParam, timeoutParam}},
		{method: "POST", path: "api/lists/{name}", summary: "Append the request body", serve: pushBack, request: anyValue{}, response: outcome{}, params: wait},
		{method: "POST", path: "api/lists/{name}/clear", summary: "Remove all elements", serve: clearHandler[*jsonList], response: outcome{}, params: wait},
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
		{method: "GET", path: "api/cells/{name}", summary: "Read the value", serve: loadHandler[*jsonCell], response: anyValue{}, params: read},
		{method: "PUT", path: "api/cells/{name}", summary: "Set the value", serve: storeInCell, request: anyValue{}, response: outcome{}, conditional: true, params: wait},
		{method: "DELETE", path: "api/cells/{name}", summary: "Remove the value", serve: clearCell, response: outcome{}, conditional: true, params: wait},
		{method: "POST", path: "api/cells/{name}/add", summary: "Add the number in the request body to the value", serve: addToCell, request: numberValue{}, response: outcome{}, params: wait},
		onceKind.listRoute(),
		{method: "GET", path: "api/onces/{name}", summary: "Read the value", serve: loadHandler[*jsonOnce], response: anyValue{}, params: read},
		{method: "PUT", path: "api/onces/{name}", summary: "Set the value unless it is already set; ok reports whether this request set it", serve: storeOnce, request: anyValue{}, response: outcome{}, conditional: true, params: wait},
	}
}

// clearHandler is the route handler that removes all elements of a collection.
func clearHandler[H interface {
	handle
	Clear(context.Context) (collections.Outcome[int], error)
}](ctx context.Context, c *call) (response, error) {
	return countResponse(remove(ctx, c, func() (collections.Outcome[int], error) { return handleOf[H](c).Clear(ctx) }))
}

// removeHandler returns a route handler for a write that has no effect unless the key in the path exists.
func removeHandler[H handle](write func(H, context.Context, collections.JSON) (writeResult, error)) func(context.Context, *call) (response, error) {
	return func(ctx context.Context, c *call) (response, error) {
		key, err := c.key()
		if err != nil {
			return response{}, err
		}
		return writeResponse(remove(ctx, c, func() (writeResult, error) { return write(handleOf[H](c), ctx, key) }))
	}
}

func listSet(ctx context.Context, c *call) (response, error) {
	query, err := c.collection.pageQuery(c.params)
	if err != nil {
		return response{}, err
	}
	page, err := handleOf[*jsonSet](c).Page(ctx, query)
	out := elements{Elements: make([]json.RawMessage, len(page.Items)), Version: page.Version}
	for i, x := range page.Items {
		out.Elements[i] = rawJSON(x)
	}
	if page.More {
		out.Next = new(keyString(page.Items[len(page.Items)-1]))
	}
	return response{value: out}, err
}

// getFromSet implements kind.get.
func getFromSet(ctx context.Context, h handle, key collections.JSON) (writeResult, error) {
	o, err := h.(*jsonSet).Lookup(ctx, key)
	o.Value = "true"
	return o, err
}

func hasElement(ctx context.Context, c *call) (response, error) {
	x, err := c.key()
	if err != nil {
		return response{}, err
	}
	ok, err := handleOf[*jsonSet](c).Has(ctx, x)
	return response{value: true}, c.collection.key.checkFound(x, ok, err)
}

func addElement(ctx context.Context, c *call) (response, error) {
	if err := c.ensureTypes(ctx); err != nil {
		return response{}, err
	}
	x, err := c.key()
	if err != nil {
		return response{}, err
	}
	return writeResponse(handleOf[*jsonSet](c).Add(ctx, x, c.params.putOptions()...))
}

func listList(ctx context.Context, c *call) (response, error) {
	after, continues, err := c.collection.key.afterCursor(c.params)
	if err != nil {
		return response{}, err
	}
	from := 0
	if continues {
		from = max(after.position+1, after.position) // The sum can overflow a 32-bit int.
	}
	listing := clientopt.Listing{ListCursor: after.token}
	page, err := handleOf[*jsonList](c).Page(clientopt.WithListing(ctx, &listing), from, c.params.limit())
	out := elements{Elements: make([]json.RawMessage, len(page.Items)), Version: page.Version}
	for i, x := range page.Items {
		out.Elements[i] = rawJSON(x.Value)
	}
	if page.More {
		last := page.Items[len(page.Items)-1].Key
		out.Next, out.Cursor = new(strconv.Itoa(last)), c.collection.key.formatCursor(pageCursor{last, listing.ListCursor})
	}
	return response{value: out}, err
}

func pushBack(ctx context.Context, c *call) (response, error) {
	v, err := c.bodyValue(ctx)
	if err != nil {
		return response{}, err
	}
	return writeResponse(handleOf[*jsonList](c).PushBack(ctx, v))
}

func popElement(ctx context.Context, c *call) (response, error) {
	return writeResponse(remove(ctx, c, func() (writeResult, error) {
		if queryParam(c.params, "last", false) {
			return handleOf[*jsonList](c).PopBack(ctx)
		}
		return handleOf[*jsonList](c).PopFront(ctx)
	}))
}

// position parses the list index in the path.
func (v pathValues) position() (int, error) {
	n, err := intParam.parse("position", []string{v["position"]})
	if err != nil {
		return 0, err
	}
	return n.(int), nil
}

func (k collectionKey) positionNotFound(i int) error {
	return notFoundf("position", "the list %q has no position %d", k.name, i).asFinal()
}

func getElement(ctx context.Context, c *call) (response, error) {
	i, err := c.pathParams.position()
	if err != nil {
		return response{}, err
	}
	v, ok, err := handleOf[*jsonList](c).Get(ctx, i)
	if err == nil && !ok {
		err = c.collection.key.positionNotFound(i)
	}
	return valueResponse(v), err
}

func setElement(ctx context.Context, c *call) (response, error) {
	l := handleOf[*jsonList](c)
	v, err := c.bodyValue(ctx)
	if err != nil {
		return response{}, err
	}
	return c.writeElement(ctx, func(i int) (writeResult, error) { return l.Set(ctx, i, v) },
		func(ctx context.Context, i int, old collections.JSON) (writeResult, error) {
			return l.CompareAndSwap(ctx, i, old, v)
		})
}

func removeListElement(ctx context.Context, c *call) (response, error) {
	l := handleOf[*jsonList](c)
	return c.writeElement(ctx, func(i int) (writeResult, error) {
		return remove(ctx, c, func() (writeResult, error) { return l.Remove(ctx, i) })
	}, l.CompareAndRemove)
}

func insertElement(ctx context.Context, c *call) (response, error) {
	v, err := c.bodyValue(ctx)
	if err != nil {
		return response{}, err
	}
	// The route has no preconditions.
	return c.writeElement(ctx, func(i int) (writeResult, error) { return handleOf[*jsonList](c).Insert(ctx, i, v) }, nil)
}

// writeElement writes at the list index in the path, subject to the request's preconditions.
func (c *call) writeElement(ctx context.Context, always func(int) (writeResult, error), ifEqual func(context.Context, int, collections.JSON) (writeResult, error)) (response, error) {
	i, err := c.pathParams.position()
	if err != nil {
		return response{}, err
	}
	return c.conditionalWrite(ctx, &writeOp{
		key:  collections.JSON(strconv.Itoa(i)),
		load: func() (collections.JSON, bool, error) { return handleOf[*jsonList](c).Get(ctx, i) },
		always: func() (writeResult, error) {
			o, err := always(i)
			if err == nil && !o.OK {
				err = c.collection.key.positionNotFound(i)
			}
			return o, err
		},
		ifEqual: func(ctx context.Context, old collections.JSON) (writeResult, error) { return ifEqual(ctx, i, old) },
	})
}

// loadHandler is the route handler that reads the value of a cell or a once.
func loadHandler[H interface {
	handle
	Load(context.Context) (collections.JSON, bool, error)
}](ctx context.Context, c *call) (response, error) {
	v, ok, err := handleOf[H](c).Load(ctx)
	if err == nil && !ok {
		err = notFoundf("value", "the %s %q has no value", c.collection.key.kind, c.collection.key.name)
	}
	return valueResponse(v), err
}

func storeInCell(ctx context.Context, c *call) (response, error) {
	h := handleOf[*jsonCell](c)
	v, err := c.bodyValue(ctx)
	if err != nil {
		return response{}, err
	}
	return c.conditionalWrite(ctx, &writeOp{
		reported: v, load: func() (collections.JSON, bool, error) { return h.Load(ctx) },
		always:   func() (writeResult, error) { return h.Store(ctx, v) },
		ifAbsent: func() (writeResult, error) { return h.StoreIfEmpty(ctx, v) },
		ifEqual: func(ctx context.Context, old collections.JSON) (writeResult, error) {
			return h.CompareAndSwap(ctx, old, v)
		},
	})
}

func clearCell(ctx context.Context, c *call) (response, error) {
	h := handleOf[*jsonCell](c)
	return c.conditionalWrite(ctx, &writeOp{
		load: func() (collections.JSON, bool, error) { return h.Load(ctx) },
		always: func() (writeResult, error) {
			return remove(ctx, c, func() (writeResult, error) { return h.Clear(ctx) })
		},
		ifEqual: h.CompareAndClear,
	})
}

func storeOnce(ctx context.Context, c *call) (response, error) {
	v, err := c.bodyValue(ctx)
	if err != nil {
		return response{}, err
	}
	store := func() (writeResult, error) { return handleOf[*jsonOnce](c).Store(ctx, v) }
	always := func() (writeResult, error) {
		o, err := store()
		return withFirstValue(ctx, c, o, err)
	}
	return c.conditionalWrite(ctx, &writeOp{reported: v, always: always, ifAbsent: store})
}

func addToCell(ctx context.Context, c *call) (response, error) {
	c.body.defaultIncrement()
	n, err := c.bodyValue(ctx)
	if err != nil {
		return response{}, err
	}
	return writeResponse(handleOf[*jsonCell](c).Add(ctx, n))
}
