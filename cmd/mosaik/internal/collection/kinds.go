package collection

import (
	"context"
	"strconv"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
)

type (
	jsonMap   = collections.Map[text, text]
	jsonSet   = collections.Set[text]
	jsonVec   = collections.Vec[text]
	jsonCell  = collections.Cell[text]
	jsonQueue = collections.PriorityQueue[text, text, text]
)

// opening makes a constructor one of handles.
func opening[H handle](open func(*mosaik.Network, string, ...collections.Option) (H, error)) opener {
	return func(net *mosaik.Network, name string, opts ...collections.Option) (handle, error) {
		h, err := open(net, name, opts...)
		if err != nil {
			return nil, err
		}
		return h, nil
	}
}

var mapKind = &Kind{
	Name: "map", GetArgs: "[KEY]", PutArgs: "KEY VALUE", PutDoes: "Set the value of a key", Delete: "KEY", CanExpire: true,
	ImportDoes: "Add the elements of an export from standard input; replace those with the same key", ImportMet: "replaced",
	open: opening(collections.NewMap[text, text]), openText: opening(collections.NewMap[string, string]),
	get: func(out *printer, h handle, args []string) error {
		m := h.(*jsonMap)
		if len(args) == 1 {
			return out.found(m.Get(text(args[0])))
		}
		for k, v := range m.All() {
			out.line(k, v)
		}
		return nil
	},
	put: func(ctx context.Context, h handle, args []string, opts []collections.PutOption) error {
		_, err := h.(*jsonMap).Put(ctx, text(args[0]), text(args[1]), opts...)
		return err
	},
	remove: func(ctx context.Context, out *printer, h handle, args []string) error {
		return out.removed(h.(*jsonMap).Delete(ctx, text(args[0])))
	},
	watch: func(ctx context.Context, out *printer, h handle) {
		for c := range h.(*jsonMap).Watch(ctx, 0) {
			out.line(text(c.Kind.String()), c.Key, c.New)
		}
	},
}

var setKind = &Kind{
	Name: "set", GetArgs: "[ELEMENT]", PutArgs: "ELEMENT", PutDoes: "Add an element", Delete: "ELEMENT", CanExpire: true,
	ImportDoes: "Add the elements of an export from standard input", ImportMet: "there already",
	open: opening(collections.NewSet[text]), openText: opening(collections.NewSet[string]),
	get: func(out *printer, h handle, args []string) error {
		s := h.(*jsonSet)
		if len(args) == 1 {
			return out.found(text(args[0]), s.Has(text(args[0])))
		}
		for v := range s.All() {
			out.line(v)
		}
		return nil
	},
	put: func(ctx context.Context, h handle, args []string, opts []collections.PutOption) error {
		_, err := h.(*jsonSet).Add(ctx, text(args[0]), opts...)
		return err
	},
	remove: func(ctx context.Context, out *printer, h handle, args []string) error {
		return out.removed(h.(*jsonSet).Remove(ctx, text(args[0])))
	},
	watch: func(ctx context.Context, out *printer, h handle) {
		for c := range h.(*jsonSet).Watch(ctx, 0) {
			out.line(text(c.Kind.String()), c.Key)
		}
	},
}

var vecKind = &Kind{
	Name: "vec", GetArgs: "[POSITION]", PutArgs: "VALUE", PutDoes: "Add an element at the end", Delete: "POSITION",
	ImportDoes: "Add the elements of an export from standard input at the end",
	open:       opening(collections.NewVec[text]), openText: opening(collections.NewVec[string]),
	get: func(out *printer, h handle, args []string) error {
		v := h.(*jsonVec)
		if len(args) == 1 {
			i, err := position(args[0])
			if err != nil {
				return err
			}
			return out.found(v.Get(i))
		}
		for _, x := range v.All() {
			out.line(x)
		}
		return nil
	},
	put: func(ctx context.Context, h handle, args []string, _ []collections.PutOption) error {
		_, err := h.(*jsonVec).PushBack(ctx, text(args[0]))
		return err
	},
	remove: func(ctx context.Context, out *printer, h handle, args []string) error {
		i, err := position(args[0])
		if err != nil {
			return err
		}
		return out.removed(h.(*jsonVec).Remove(ctx, i))
	},
	watch: func(ctx context.Context, out *printer, h handle) {
		for c := range h.(*jsonVec).Watch(ctx, 0) {
			out.line(text(c.Kind.String()), text(strconv.Itoa(c.At)), c.New)
		}
	},
}

var cellKind = &Kind{
	Name: "cell", PutArgs: "VALUE", PutDoes: "Set the value",
	ImportDoes: "Set the value to that of an export from standard input", ImportMet: "replaced",
	open: opening(collections.NewCell[text]), openText: opening(collections.NewCell[string]),
	get: func(out *printer, h handle, _ []string) error { return out.found(h.(*jsonCell).Load()) },
	put: func(ctx context.Context, h handle, args []string, _ []collections.PutOption) error {
		_, err := h.(*jsonCell).Store(ctx, text(args[0]))
		return err
	},
	watch: func(ctx context.Context, out *printer, h handle) {
		for c := range h.(*jsonCell).Watch(ctx, 0) {
			out.line(text(c.Kind.String()), c.New)
		}
	},
}

var queueKind = &Kind{
	Name: "queue", GetArgs: "[KEY]", PutArgs: "PRIORITY KEY VALUE", PutDoes: "Add an entry, or replace that of its key", Delete: "KEY",
	ImportDoes: "Add the entries of an export from standard input; replace those with the same key", ImportMet: "replaced",
	open: opening(collections.NewPriorityQueue[text, text, text]), openText: opening(collections.NewPriorityQueue[int, string, string]),
	get: func(out *printer, h handle, args []string) error {
		q := h.(*jsonQueue)
		if len(args) == 1 {
			return out.found(q.Get(text(args[0])))
		}
		for e := range q.Ascend() {
			out.line(e.Priority, e.Key, e.Value)
		}
		return nil
	},
	put: func(ctx context.Context, h handle, args []string, _ []collections.PutOption) error {
		o, err := h.(*jsonQueue).Push(ctx, text(args[0]), text(args[1]), text(args[2]))
		if err == nil && o.Evicted {
			return errEvicted
		}
		return err
	},
	remove: func(ctx context.Context, out *printer, h handle, args []string) error {
		return out.removed(h.(*jsonQueue).Remove(ctx, text(args[0])))
	},
	watch: func(ctx context.Context, out *printer, h handle) {
		for c := range h.(*jsonQueue).Watch(ctx, 0) {
			out.line(text(c.Kind.String()), c.New.Priority, c.Key, c.New.Value)
		}
	},
}
