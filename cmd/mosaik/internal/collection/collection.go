// Package collection implements the subcommands of "mosaik map", "set", "vec", "cell", "queue" and "log". It reads and writes
// collections as JSON, so it does not need the Go types of the programs that use them. It is a client of the
// collections, and joins one only if all members run a release without the client protocol.
package collection

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
)

// Config holds the settings that all subcommands share.
type Config struct {
	Network string
	Name    string
	Options []mosaik.Option
	Access  []collections.Option // secret and ticket validators of the collection
	Wait    time.Duration        // how long to wait for the collection's members
	// ExtendWait lets a slow link extend Wait. It is set unless the user has chosen Wait.
	ExtendWait bool
	In         io.Reader
	Out        io.Writer
	Log        io.Writer // receives progress messages and warnings

	// JSONValues makes the first write to a collection without types declare JSON values instead of strings.
	JSONValues bool
	// checkFirstWrite is called before a write declares types, unless it is nil. It reports whether the write needs JSON
	// values. If it fails, no types are declared.
	checkFirstWrite func() (jsonValues bool, err error)
	// hasFieldNames reports whether those JSON values have the names of Go fields. It may be nil.
	hasFieldNames func() bool
	// imports is set by Import, whose target is often a new collection.
	imports bool
}

// text is a key or a value encoded as JSON.
type text = collections.JSON

// exportable is implemented by the clients of all [Kinds].
type exportable interface {
	Export(ctx context.Context, w io.Writer) error
	Import(ctx context.Context, r io.Reader) (collections.Outcome[int], error)
}

// Kind describes the subcommands for one kind of collection.
type Kind struct {
	*jsoncollection.Kind
	GetArgs        string // arguments after the collection name, as in a usage line
	PutArgs        string
	PutHelp        string // one-line help of put
	ImportHelp     string // one-line help of import
	ImportExisting string // what import reports about elements that already existed
	RecordsFlag    string // the flag with which import reads CSV or JSON records; empty if the kind has none
	DeleteArgs     string // empty if the kind has no delete subcommand
	get            func(ctx context.Context, h handle, args []string) (text, bool, error)
	put            func(ctx context.Context, h handle, args []string, opts []collections.PutOption) error
	remove         func(ctx context.Context, h handle, arg string) (collections.Outcome[text], error)
	watch          func(ctx context.Context, out *printer, h handle)
	CanExpire      bool
}

// Kinds lists the kinds of collections that have subcommands.
var Kinds = []*Kind{mapKind, setKind, vecKind, cellKind, queueKind}

// Get prints the element selected by args, or all elements.
func (k *Kind) Get(ctx context.Context, c Config, args []string) error {
	return k.withHandle(ctx, c, false, func(h handle) error {
		if len(args) == 0 && k.GetArgs != "" {
			return printElements(ctx, c.Out, h.Client.(exportable))
		}
		args, err := parseArgs(h.status, k.GetArgs, args)
		if err != nil {
			return err
		}
		v, ok, err := k.get(ctx, h, args)
		switch {
		case err != nil:
			return keyError(h.status.Keys, k.GetArgs, err)
		case !ok:
			return notFound(k.GetArgs, args)
		}
		_, err = fmt.Fprintln(c.Out, v)
		return err
	})
}

// Put writes an element. A positive ttl sets its time to live.
func (k *Kind) Put(ctx context.Context, c Config, args []string, ttl time.Duration) error {
	var opts []collections.PutOption
	if ttl > 0 {
		opts = append(opts, collections.TTL(ttl))
	}
	if c.JSONValues {
		c.checkFirstWrite = func() (bool, error) {
			value, err := parseArg(jsonvalue.Type, args[len(args)-1])
			if err == nil {
				_, err = jsonvalue.Canonical(nil, []byte(value))
			}
			return true, err
		}
	}
	return k.withHandle(ctx, c, true, func(h handle) error {
		args, err := parseArgs(h.status, k.PutArgs, args)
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
// --evict asks for that.
var errEvicted = errors.New("the queue is full and did not keep the entry, because no waiting entry has a lower priority")

// typeError reduces an error about an argument of the wrong type to the codec's description of the mismatch.
func typeError(err error) error {
	if e, ok := errors.AsType[*codec.FieldError](err); ok {
		return e
	}
	return err
}

// keyError returns the error of a get or delete. For a key that does not have the type typ, it shows the JSON form of that type. use
// names the argument as in a usage line.
func keyError(typ, use string, err error) error {
	if !isInvalidValue(err) {
		return err
	}
	err = fmt.Errorf("invalid %s: %w", argumentName(use), typeError(err))
	if example := zeroKey(typ); example != "" {
		return fmt.Errorf("%w; write it as JSON, such as %s", err, example)
	}
	return err
}

// zeroKey returns the JSON of the zero key, or an empty string if only the Go type can encode that key.
func zeroKey(typ string) text {
	name, description, _ := strings.Cut(typ, " ")
	c, err := codec.LenientJSON(name, description)
	if err != nil || strings.Contains(description, "binary(") {
		return ""
	}
	zero := json.RawMessage("null")
	if encoded, err := c.Append(nil, &zero); err != nil || c.Decode(encoded, &zero) != nil {
		return ""
	}
	return text(zero)
}

// isInvalidValue reports whether err is about a key or a value that the collection's types cannot represent.
func isInvalidValue(err error) bool {
	_, ok := errors.AsType[*codec.FieldError](err)
	return ok || errors.Is(err, codec.ErrValue)
}

// Remove removes an element and prints it.
func (k *Kind) Remove(ctx context.Context, c Config, args []string) error {
	return k.withHandle(ctx, c, false, func(h handle) error {
		args, err := parseArgs(h.status, k.DeleteArgs, args)
		if err != nil {
			return err
		}
		o, err := k.remove(ctx, h, args[0])
		switch {
		case err != nil:
			return keyError(h.status.Keys, k.DeleteArgs, err)
		case !o.OK:
			return notFound(k.DeleteArgs, args)
		}
		_, err = fmt.Fprintln(c.Out, o.Value)
		return err
	})
}

// Watch prints all elements and then each change until ctx is done.
func (k *Kind) Watch(ctx context.Context, c Config) error {
	return k.withHandle(ctx, c, false, func(h handle) error {
		return withPrinter(ctx, c.Out, func(ctx context.Context, out *printer) error {
			k.watch(ctx, out, h)
			return context.Cause(ctx)
		})
	})
}

// printer prints lines of tab-separated JSON values. It stops after the first write error.
type printer struct {
	to   io.Writer
	err  error // first write error
	stop context.CancelCauseFunc
}

// withPrinter calls do with a printer and returns the error of do or, if that is nil, the printer's error. A write
// error cancels the context passed to do.
func withPrinter(ctx context.Context, to io.Writer, do func(ctx context.Context, out *printer) error) error {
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

// notFound returns the error of a get or delete that finds nothing. The key is shown as JSON, which reveals invisible
// characters such as a trailing carriage return. use names the argument as in a usage line.
func notFound(use string, args []string) error {
	if len(args) == 0 {
		return errors.New("there is no value")
	}
	return fmt.Errorf("there is no %s %s", argumentName(use), args[0])
}

// argumentName converts the argument in a usage line, such as [KEY], to a word.
func argumentName(use string) string { return strings.ToLower(strings.Trim(use, "[]")) }

func parsePosition(arg string) (int, error) {
	i, err := strconv.Atoi(arg)
	if err != nil {
		return 0, fmt.Errorf("invalid position %q: want a zero-based index", arg)
	}
	return i, nil
}
