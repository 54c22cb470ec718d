package collection

import (
	"context"
	"strconv"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
)

func asMap(h handle) *jsoncollection.MapClient     { return h.Client.(*jsoncollection.MapClient) }
func asSet(h handle) *jsoncollection.SetClient     { return h.Client.(*jsoncollection.SetClient) }
func asVec(h handle) *jsoncollection.VecClient     { return h.Client.(*jsoncollection.VecClient) }
func asCell(h handle) *jsoncollection.CellClient   { return h.Client.(*jsoncollection.CellClient) }
func asQueue(h handle) *jsoncollection.QueueClient { return h.Client.(*jsoncollection.QueueClient) }

var mapKind = &Kind{
	Kind: jsoncollection.Maps, RecordsFlag: "--key FIELD", GetArgs: "[KEY]", PutArgs: "KEY VALUE", PutHelp: "Set the value of a key", DeleteArgs: "KEY", CanExpire: true,
	ImportHelp: "Import elements from standard input, replacing existing keys", ImportExisting: "replaced",
	get: func(ctx context.Context, h handle, args []string) (text, bool, error) {
		return asMap(h).Get(ctx, text(args[0]))
	},
	put: func(ctx context.Context, h handle, args []string, opts []collections.PutOption) error {
		_, err := asMap(h).Put(ctx, text(args[0]), text(args[1]), opts...)
		return err
	},
	remove: func(ctx context.Context, h handle, arg string) (collections.Outcome[text], error) {
		return asMap(h).Delete(ctx, text(arg))
	},
	watch: func(ctx context.Context, out *printer, h handle) {
		printMapChanges(out, asMap(h).Watch(ctx, 0))
	},
}

var setKind = &Kind{
	Kind: jsoncollection.Sets, RecordsFlag: "--key FIELD", GetArgs: "[ELEMENT]", PutArgs: "ELEMENT", PutHelp: "Add an element", DeleteArgs: "ELEMENT", CanExpire: true,
	ImportHelp: "Import elements from standard input", ImportExisting: "already present",
	get: func(ctx context.Context, h handle, args []string) (text, bool, error) {
		ok, err := asSet(h).Has(ctx, text(args[0]))
		return text(args[0]), ok, err
	},
	put: func(ctx context.Context, h handle, args []string, opts []collections.PutOption) error {
		_, err := asSet(h).Add(ctx, text(args[0]), opts...)
		return err
	},
	remove: func(ctx context.Context, h handle, arg string) (collections.Outcome[text], error) {
		return asSet(h).Remove(ctx, text(arg))
	},
	watch: func(ctx context.Context, out *printer, h handle) {
		for c := range asSet(h).Watch(ctx, 0) {
			out.line(text(c.Kind.String()), c.Key)
		}
	},
}

var vecKind = &Kind{
	Kind: jsoncollection.Vecs, RecordsFlag: "--records", GetArgs: "[POSITION]", PutArgs: "VALUE", PutHelp: "Append an element", DeleteArgs: "POSITION",
	ImportHelp: "Import elements from standard input and append them",
	get: func(ctx context.Context, h handle, args []string) (text, bool, error) {
		i, err := parsePosition(args[0])
		if err != nil {
			return "", false, err
		}
		return asVec(h).Get(ctx, i)
	},
	put: func(ctx context.Context, h handle, args []string, _ []collections.PutOption) error {
		_, err := asVec(h).PushBack(ctx, text(args[0]))
		return err
	},
	remove: func(ctx context.Context, h handle, arg string) (collections.Outcome[text], error) {
		i, err := parsePosition(arg)
		if err != nil {
			return collections.Outcome[text]{}, err
		}
		return asVec(h).Remove(ctx, i)
	},
	watch: func(ctx context.Context, out *printer, h handle) {
		for c := range asVec(h).Watch(ctx, 0) {
			out.line(text(c.Kind.String()), text(strconv.Itoa(c.At)), c.New)
		}
	},
}

var cellKind = &Kind{
	Kind: jsoncollection.Cells, PutArgs: "VALUE", PutHelp: "Set the value",
	ImportHelp: "Import the value from standard input", ImportExisting: "replaced",
	get: func(ctx context.Context, h handle, _ []string) (text, bool, error) {
		return asCell(h).Load(ctx)
	},
	put: func(ctx context.Context, h handle, args []string, _ []collections.PutOption) error {
		_, err := asCell(h).Store(ctx, text(args[0]))
		return err
	},
	watch: func(ctx context.Context, out *printer, h handle) {
		for c := range asCell(h).Watch(ctx, 0) {
			out.line(text(c.Kind.String()), c.New)
		}
	},
}

var queueKind = &Kind{
	Kind: jsoncollection.Queues, RecordsFlag: "--key FIELD", GetArgs: "[KEY]", PutArgs: "PRIORITY KEY VALUE", PutHelp: "Add or replace the entry for a key", DeleteArgs: "KEY",
	ImportHelp: "Import entries from standard input, replacing existing keys", ImportExisting: "replaced",
	get: func(ctx context.Context, h handle, args []string) (text, bool, error) {
		return asQueue(h).Get(ctx, text(args[0]))
	},
	put: func(ctx context.Context, h handle, args []string, _ []collections.PutOption) error {
		o, err := asQueue(h).Push(ctx, text(args[0]), text(args[1]), text(args[2]))
		if err == nil && o.Evicted {
			return errEvicted
		}
		return err
	},
	remove: func(ctx context.Context, h handle, arg string) (collections.Outcome[text], error) {
		return asQueue(h).Remove(ctx, text(arg))
	},
	watch: func(ctx context.Context, out *printer, h handle) {
		for c := range asQueue(h).Watch(ctx, 0) {
			out.line(text(c.Kind.String()), c.New.Priority, c.Key, c.New.Value)
		}
	},
}
