// Package collection is the command's verbs for collections. It reads and writes them as JSON, without the Go types of
// the programs that have them.
package collection

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/input"
)

// Config is what the verbs work with.
type Config struct {
	Network string
	Name    string
	Options []mosaik.Option
	Access  []collections.Option // the ticket validators of the collection
	Wait    time.Duration        // for the programs that have the collection
	In      io.Reader
	Out     io.Writer
	Log     io.Writer // what it waits for, and warnings
}

// text is a key or a value.
type text = collections.JSON

// handle is a collection of any kind.
type handle interface {
	When() *collections.When
	Status() collections.Status
	Strong(ctx context.Context) error
	Export(ctx context.Context, w io.Writer) error
	Import(ctx context.Context, r io.Reader) (collections.Outcome[int], error)
	Close() error
}

// Kind is a kind of collection as the command knows it. What get, put and delete take and do depends on it.
type Kind struct {
	Name       string
	GetArgs    string // after the name of the collection, as in a usage line
	PutArgs    string
	PutDoes    string // for the help
	ImportDoes string // for the help
	ImportMet  string // what has become of elements that were there before an import
	Delete     string // what the verb takes; empty: there is none
	open       opener // of a handle without the Go types
	openText   opener // of one that declares text as the types, and whole numbers as priorities
	get        func(out *printer, h handle, args []string) error
	put        func(ctx context.Context, h handle, args []string, opts []collections.PutOption) error
	remove     func(ctx context.Context, out *printer, h handle, args []string) error
	watch      func(ctx context.Context, out *printer, h handle)
	CanExpire  bool
}

// opener opens a collection.
type opener func(net *mosaik.Network, name string, opts ...collections.Option) (handle, error)

// Kinds are all kinds.
var Kinds = []*Kind{mapKind, setKind, vecKind, cellKind, queueKind}

// with opens the collection, waits until it is online, and closes it behind what is done with it. A collection without
// types gets them if something is to be written.
func (k *Kind) with(ctx context.Context, c Config, writes bool, do func(h handle) error) error {
	c.Name = input.Text(c.Name)
	net, err := mosaik.New(ctx, c.Network, c.Options...)
	if err != nil {
		return err
	}
	defer net.Close()
	h, err := k.open(net, c.Name, c.Access...)
	if err != nil {
		return err
	}
	defer func() {
		if h != nil {
			h.Close()
		}
	}()
	if err := k.await(ctx, net, c, h); err != nil {
		return err
	}
	if h, err = k.typed(ctx, net, c, h, writes); err != nil {
		return err
	}
	return do(h)
}

func online(ctx context.Context, h handle, wait time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	return h.When().Online(ctx)
}

// Get prints one element or all.
func (k *Kind) Get(ctx context.Context, c Config, args []string) error {
	return k.with(ctx, c, false, func(h handle) error {
		if err := h.Strong(ctx); err != nil {
			return err
		}
		args, err := arguments(h.Status(), k.GetArgs, args)
		if err != nil {
			return err
		}
		return printing(ctx, c.Out, func(_ context.Context, out *printer) error {
			return named(k.GetArgs, args, k.get(out, h, args))
		})
	})
}

// Put writes an element.
func (k *Kind) Put(ctx context.Context, c Config, args []string, expire time.Duration) error {
	var opts []collections.PutOption
	if expire > 0 {
		opts = append(opts, collections.Expire(expire))
	}
	return k.with(ctx, c, true, func(h handle) error {
		args, err := arguments(h.Status(), k.PutArgs, args)
		if err != nil {
			return err
		}
		if err = k.put(ctx, h, args, opts); err == errEvicted {
			_, err = fmt.Fprintln(c.Log, "mosaik: warning:", err)
		}
		return typeError(err)
	})
}

// errEvicted is the result of a put that a bounded queue has evicted at once. The command warns and succeeds, because
// such a queue is meant to keep only the highest priorities.
var errEvicted = errors.New("the queue is full and did not keep the entry, because no waiting entry has a lower priority")

// typeError returns an error without where it comes from if it says that an argument does not have the type of the collection.
func typeError(err error) error {
	if errors.Is(err, codec.ErrValue) {
		if _, why, ok := strings.Cut(err.Error(), codec.ErrValue.Error()+": "); ok {
			return errors.New(why)
		}
	}
	return err
}

// Remove removes an element.
func (k *Kind) Remove(ctx context.Context, c Config, args []string) error {
	return k.with(ctx, c, false, func(h handle) error {
		args, err := arguments(h.Status(), k.Delete, args)
		if err != nil {
			return err
		}
		return printing(ctx, c.Out, func(ctx context.Context, out *printer) error {
			return named(k.Delete, args, k.remove(ctx, out, h, args))
		})
	})
}

// Watch prints the elements, and then each change, until ctx ends.
func (k *Kind) Watch(ctx context.Context, c Config) error {
	return k.with(ctx, c, false, func(h handle) error {
		return printing(ctx, c.Out, func(ctx context.Context, out *printer) error {
			k.watch(ctx, out, h)
			return context.Cause(ctx)
		})
	})
}

// printer prints one JSON text in a line, until writing fails.
type printer struct {
	to   io.Writer
	err  error // why writing has failed
	stop context.CancelCauseFunc
}

// printing runs do with a printer, and returns its error or else that of the printer. If writing fails, the context of do
// ends.
func printing(ctx context.Context, to io.Writer, do func(ctx context.Context, out *printer) error) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	p := &printer{to: to, stop: stop}
	if err := do(ctx, p); err != nil {
		return err
	}
	return p.err
}

func (p *printer) line(parts ...text) {
	if p.err != nil {
		return
	}
	s := make([]string, len(parts))
	for i, t := range parts {
		s[i] = string(t)
	}
	if _, p.err = fmt.Fprintln(p.to, strings.Join(s, "\t")); p.err != nil {
		p.stop(p.err)
	}
}

// errNone is the error of a get or delete that found nothing.
var errNone = errors.New("there is no value")

// named names what was not found, as the collection has it, so that a carriage return at its end is seen. use is from the
// usage line.
func named(use string, args []string, err error) error {
	if err != errNone || len(args) == 0 {
		return err
	}
	return fmt.Errorf("there is no %s %s", strings.ToLower(strings.Trim(use, "[]")), args[0])
}

// found prints a value, or says that there is none.
func (p *printer) found(v text, ok bool) error {
	if !ok {
		return errNone
	}
	p.line(v)
	return nil
}

// removed prints what a delete has removed.
func (p *printer) removed(o collections.Outcome[text], err error) error {
	if err != nil {
		return err
	}
	return p.found(o.Value, o.OK)
}

func position(arg string) (int, error) {
	i, err := strconv.Atoi(arg)
	if err != nil {
		return 0, fmt.Errorf("%q is no position: it is a number from 0 on", arg)
	}
	return i, nil
}
