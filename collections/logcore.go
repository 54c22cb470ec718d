package collections

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/internal/monotime"
	"github.com/mosaik-go/mosaik/internal/sentinel"
)

// MaxAppendBytes limits the encoded items of one append to a [Log]. Each item also counts 1 to 3 bytes for its length.
const MaxAppendBytes = groups.MaxCallBytes - 4096

// logStore hides a *logCore from generic code, for the same reason as core.
type logStore interface {
	// append appends n items. item returns a pointer to each of them.
	append(ctx context.Context, n int, item func(i int) any) (Span, error)
	appendIf(ctx context.Context, next uint64, n int, item func(i int) any) (Span, bool, error)
	trim(ctx context.Context, before Position) error
	read(ctx context.Context, from, to Position, yield itemFunc)
	tail(ctx context.Context, from Position, yield itemFunc)
	resolve(context.Context, Position) (Position, uint64, error)
	info(context.Context) (LogInfo, error)
	setRetention(context.Context, []Option) error
	close() error
}

// logCore implements both [Log] and [LogClient]. It writes with commands and reads with exchanges, which a replica handle
// serves itself.
type logCore struct {
	coll    *collection
	role    logRole
	claimer *claimer
	logger  *slog.Logger
	// nodeName identifies this node as the reader of a cursor.
	nodeName string
	clock    *monotime.Clock // measures the leases of cursors
	// lease is the lease time of Cursor.Tail and Cursor.Run.
	lease time.Duration

	// retention holds the handle's options, and retentionStored is set once they are in effect. retentionSem serializes the
	// attempts to store them.
	retention       retentionOptions
	retentionStored atomic.Bool
	retentionSem    chan struct{}

	// unregister removes the shutdown hook.
	unregister func()
	// mu guards readers.
	mu sync.Mutex
	// readers holds the active readers of cursors. It is nil once the handle is closed.
	readers map[*cursorReader]struct{}
}

// logRole is the part of a logCore that differs between a *member and a *client.
type logRole interface {
	// prepare must be called before items are decoded. It fails if the handle's type is incompatible with the log.
	prepare(context.Context) error
	// retentionCommand returns the command that stores the retention of the handle's options.
	retentionCommand(context.Context, retentionOptions) (replica.Command, error)
}

// openLog opens a replica of a log.
func openLog(net *mosaik.Network, name string, pair typePair, opts []Option) (logHandle, handle, error) {
	o, err := parseOptions(name, opts)
	if err != nil {
		return logHandle{}, handle{}, err
	}
	c, err := openMember(net, kindLog, &o, false, pair, nil)
	if err != nil {
		return logHandle{}, handle{}, err
	}
	l := newLogCore(newMemberClaimer(c, &o), c, &o)
	if !l.retentionStored.Load() {
		c.background(func() { c.retry(c.lifetime, l.storeRetention) })
	}
	return l.handle(), replicaHandle(c, nil), nil
}

// newLogCore builds a log on the collection of a claimer.
func newLogCore(claimer *claimer, role logRole, o *options) *logCore {
	c := claimer.coll
	l := &logCore{
		coll: c, role: role, claimer: claimer, logger: claimer.logger, nodeName: c.instance.nodeName(),
		clock: monotime.New(0), lease: min(o.lease, maxLease),
		retention: o.retention, retentionSem: make(chan struct{}, 1), readers: make(map[*cursorReader]struct{}),
	}
	l.retentionStored.Store(o.retention == retentionOptions{})
	l.unregister = c.hooks.onShutdown(l.releaseReaders)
	return l
}

// handle returns the handle for the log.
func (l *logCore) handle() logHandle { return logHandle{baseHandleOf(l.coll.backend), l} }

// close implements logStore.
func (l *logCore) close() error {
	l.unregister()
	ctx, cancel := context.WithTimeout(context.Background(), shutdownTimeout)
	defer cancel()
	l.releaseReaders(ctx)
	return l.coll.backend.close()
}

// call performs an exchange at the handle's replica, or at a client's member.
func (l *logCore) call(ctx context.Context, x exchange, mode callMode) error {
	return l.coll.backend.perform(ctx, x, mode)
}

// prepare implements logRole.
func (c *member) prepare(context.Context) error {
	if c.declared.Load() {
		return nil
	}
	return c.checkSchema()
}

// execute executes an operation that does not depend on the type of the items. The result is never nil.
func (l *logCore) execute(ctx context.Context, op replica.Op) (*result, error) {
	res, _, err := l.coll.backend.apply(ctx, replica.NewCommand(0, op))
	return res, err
}

// executeIdentified is like execute for a write that is the whole of a user's call, so that an idempotency key applies to it.
func (l *logCore) executeIdentified(ctx context.Context, op replica.Op) (*result, error) {
	res, _, err := l.coll.applyIdentified(ctx, replica.NewCommand(0, op))
	return res, err
}

// append implements logStore.
func (l *logCore) append(ctx context.Context, n int, item func(i int) any) (Span, error) {
	span, _, err := l.appendWith(ctx, replica.AppendOp, n, item)
	return span, err
}

// appendIf implements logStore.
func (l *logCore) appendIf(ctx context.Context, next uint64, n int, item func(i int) any) (Span, bool, error) {
	return l.appendWith(ctx, func(items, trace replica.Text) replica.Op { return replica.AppendIfOp(next, items, trace) }, n, item)
}

// appendWith appends n items with the operation that op returns. It reports whether the condition of that operation has held.
func (l *logCore) appendWith(ctx context.Context, op func(items, trace replica.Text) replica.Op, n int, item func(i int) any) (Span, bool, error) {
	id, err := writeIDOf(ctx)
	if err == nil {
		err = l.storeRetention(ctx)
	}
	if err == nil {
		err = l.coll.backend.prepareWrite(ctx)
	}
	if err != nil {
		return Span{}, false, err
	}
	items, err := l.encodeItems(n, item)
	if err != nil {
		return Span{}, false, err
	}
	cmd := l.coll.command(op(items, ""))
	cmd.Identity = id.identity(&cmd, 0) // a repetition has another trace context
	cmd.Do[0] = op(items, l.coll.encodeTrace(ctx))
	res, _, err := l.coll.backend.apply(ctx, cmd)
	switch {
	case err != nil || res.Problem == replica.Duplicate:
		return Span{}, err == nil, err
	case res.Problem == replica.None || res.Problem == replica.WrongOffset:
		return Span{res.Token, res.Token + uint64(res.Count) - 1}, res.Problem == replica.None, nil
	case res.Problem == replica.LogFull:
		return Span{}, false, logFullError(l.coll.name, res)
	default:
		return Span{}, false, notApplied(replica.ErrMalformedRecord)
	}
}

// encodeItems returns the argument of replica.AppendOp.
func (l *logCore) encodeItems(n int, item func(i int) any) (_ replica.Text, err error) {
	codecs := l.coll.types.pin()
	if codecs == nil {
		return "", notApplied(errUndeclared)
	}
	value, all := buffers.Get().(*[]byte), buffers.Get().(*[]byte)
	defer buffers.Put(value)
	defer buffers.Put(all)
	*all = (*all)[:0]
	for i := range n {
		if *value, err = codecs.value.append((*value)[:0], item(i)); err != nil {
			return "", notApplied(fmt.Errorf("item %d of %d: %w", i+1, n, err))
		}
		if len(*all)+len(*value) <= MaxAppendBytes {
			*all = replica.AppendItem(*all, *value)
		} else {
			err = groups.ErrTooLarge
		}
		if err != nil || len(*all) > MaxAppendBytes {
			*value = nil // do not keep a huge buffer in the pool
			return "", fmt.Errorf("collections: %w: item %d of %d takes the append beyond %d bytes", groups.ErrTooLarge, i+1, n, MaxAppendBytes)
		}
	}
	return replica.Text(*all), nil
}

// rejected is like notApplied for a call that would fail again, so that the HTTP API does not invite a retry.
func rejected(err error) error { return notApplied(sentinel.Invalid(err)) }

// consumerName normalizes and checks the name of a cursor or a worker group.
func consumerName(what, name string) (string, error) {
	name = input.Text(name)
	if name == "" || len(name) > replica.MaxNameSize || !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl) {
		return name, rejected(fmt.Errorf("the name of a %s must be 1 to %d bytes of text on one line, not %.64q", what, replica.MaxNameSize, name))
	}
	return name, nil
}

// errTooManyConsumers reports the result replica.QueueFull of an operation that creates a cursor or a worker group.
func errTooManyConsumers(what string) error {
	return rejected(fmt.Errorf("the log has reached its limit of %d %ss; delete one that is not in use", replica.MaxConsumers, what))
}

// seek moves a cursor or a worker group to a position.
func (l *logCore) seek(ctx context.Context, act replica.Action, name string, p Position) (*result, error) {
	x, err := l.locateStart(ctx, p)
	if err != nil {
		return nil, err
	}
	id, err := writeIDOf(ctx)
	if err != nil {
		return nil, err
	}
	request := replica.NewCommand(0, replica.SeekOp(act, name+"\n"+p.String(), 0, false)) // a repetition may resolve p differently
	cmd := replica.NewCommand(0, replica.SeekOp(act, name, x.At.Offset, x.Estimated))
	cmd.Identity = id.identity(&request, 0)
	res, _, err := l.coll.backend.apply(ctx, cmd)
	return res, err
}
