package collection

import (
	"context"
	"strconv"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/jsoncollection"
)

var mapKind = &Kind{
	Name: "map", GetArgs: "[KEY]", PutArgs: "KEY VALUE", PutHelp: "Set the value of a key", DeleteArgs: "KEY", CanExpire: true,
	ImportHelp: "Import elements from standard input, replacing existing keys", ImportExisting: "replaced",
	open: jsoncollection.OpenMap,
	get: func(out *printer, h handle, args []string) error {
		m := h.(*jsoncollection.Map)
		if len(args) == 1 {
			return out.found(m.Get(text(args[0])))
		}
		for k, v := range m.All() {
			out.line(k, v)
		}
		return nil
	},
	put: func(ctx context.Context, h handle, args []string, opts []collections.PutOption) error {
		_, err := h.(*jsoncollection.Map).Put(ctx, text(args[0]), text(args[1]), opts...)
		return err
	},
	remove: func(ctx context.Context, out *printer, h handle, args []string) error {
		return out.removed(h.(*jsoncollection.Map).Delete(ctx, text(args[0])))
	},
	watch: func(ctx context.Context, out *printer, h handle) {
		for c := range h.(*jsoncollection.Map).Watch(ctx, 0) {
			out.line(text(c.Kind.String()), c.Key, c.New)
		}
	},
}

var setKind = &Kind{
	Name: "set", GetArgs: "[ELEMENT]", PutArgs: "ELEMENT", PutHelp: "Add an element", DeleteArgs: "ELEMENT", CanExpire: true,
	ImportHelp: "Import elements from standard input", ImportExisting: "already present",
	open: jsoncollection.OpenSet,
	get: func(out *printer, h handle, args []string) error {
		s := h.(*jsoncollection.Set)
		if len(args) == 1 {
			return out.found(text(args[0]), s.Has(text(args[0])))
		}
		for v := range s.All() {
			out.line(v)
		}
		return nil
	},
	put: func(ctx context.Context, h handle, args []string, opts []collections.PutOption) error {
		_, err := h.(*jsoncollection.Set).Add(ctx, text(args[0]), opts...)
		return err
	},
	remove: func(ctx context.Context, out *printer, h handle, args []string) error {
		return out.removed(h.(*jsoncollection.Set).Remove(ctx, text(args[0])))
	},
	watch: func(ctx context.Context, out *printer, h handle) {
		for c := range h.(*jsoncollection.Set).Watch(ctx, 0) {
			out.line(text(c.Kind.String()), c.Key)
		}
	},
}

var vecKind = &Kind{
	Name: "vec", GetArgs: "[POSITION]", PutArgs: "VALUE", PutHelp: "Append an element", DeleteArgs: "POSITION",
	ImportHelp: "Import elements from standard input and append them",
	open:       jsoncollection.OpenVec,
	get: func(out *printer, h handle, args []string) error {
		v := h.(*jsoncollection.Vec)
		if len(args) == 1 {
			i, err := parsePosition(args[0])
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
		_, err := h.(*jsoncollection.Vec).PushBack(ctx, text(args[0]))
		return err
	},
	remove: func(ctx context.Context, out *printer, h handle, args []string) error {
		i, err := parsePosition(args[0])
		if err != nil {
			return err
		}
		return out.removed(h.(*jsoncollection.Vec).Remove(ctx, i))
	},
	watch: func(ctx context.Context, out *printer, h handle) {
		for c := range h.(*jsoncollection.Vec).Watch(ctx, 0) {
			out.line(text(c.Kind.String()), text(strconv.Itoa(c.At)), c.New)
		}
	},
}

var cellKind = &Kind{
	Name: "cell", PutArgs: "VALUE", PutHelp: "Set the value",
	ImportHelp: "Import the value from standard input", ImportExisting: "replaced",
	open: jsoncollection.OpenCell,
	get:  func(out *printer, h handle, _ []string) error { return out.found(h.(*jsoncollection.Cell).Load()) },
	put: func(ctx context.Context, h handle, args []string, _ []collections.PutOption) error {
		_, err := h.(*jsoncollection.Cell).Store(ctx, text(args[0]))
		return err
	},
	watch: func(ctx context.Context, out *printer, h handle) {
		for c := range h.(*jsoncollection.Cell).Watch(ctx, 0) {
			out.line(text(c.Kind.String()), c.New)
		}
	},
}

var queueKind = &Kind{
	Name: "queue", GetArgs: "[KEY]", PutArgs: "PRIORITY KEY VALUE", PutHelp: "Add or replace the entry for a key", DeleteArgs: "KEY",
	ImportHelp: "Import entries from standard input, replacing existing keys", ImportExisting: "replaced",
	open: jsoncollection.OpenQueue,
	get: func(out *printer, h handle, args []string) error {
		q := h.(*jsoncollection.Queue)
		if len(args) == 1 {
			return out.found(q.Get(text(args[0])))
		}
		for e := range q.Ascend() {
			out.line(e.Priority, e.Key, e.Value)
		}
		return nil
	},
	put: func(ctx context.Context, h handle, args []string, _ []collections.PutOption) error {
		o, err := h.(*jsoncollection.Queue).Push(ctx, text(args[0]), text(args[1]), text(args[2]))
		if err == nil && o.Evicted {
			return errEvicted
		}
		return err
	},
	remove: func(ctx context.Context, out *printer, h handle, args []string) error {
		return out.removed(h.(*jsoncollection.Queue).Remove(ctx, text(args[0])))
	},
	watch: func(ctx context.Context, out *printer, h handle) {
		for c := range h.(*jsoncollection.Queue).Watch(ctx, 0) {
			out.line(text(c.Kind.String()), c.New.Priority, c.Key, c.New.Value)
		}
	},
}
