package collections

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/claiming"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// writeExchange executes commands. Claims, commands without operations and batches of commands are executed as one call
// of the group, without the steps of member.execute; see reserveForBatch.
type writeExchange struct {
	commands []replica.Command

	results []writeResult
	// managed and deduplicates are the state of the collection afterwards.
	managed, deduplicates bool
	// readyJobs is the number of jobs that can be claimed after commands that claim jobs, up to claiming.MaxBatch.
	readyJobs int

	// The following fields save allocations for a single command.
	oneCommand [1]replica.Command
	oneResult  [1]writeResult
}

// writeResult is the result of a client's command.
type writeResult struct {
	result
	version Version
	// origin and lastError describe a claimed job; see job.
	origin    replica.Origin
	lastError string
	// omitted reports that the response had no room for the result. The client repeats the command to get it.
	omitted bool
}

func (r *writeResult) size() int {
	return len(r.Key) + len(r.Priority) + len(r.Value.Data) + len(r.typ)
}

// maxUndeduplicatedClaims keeps the response to claims that cannot be repeated within the size limit.
const maxUndeduplicatedClaims = 8

// maxWriteBatch limits the commands of a writeExchange.
const maxWriteBatch = 1024

func (*writeExchange) method() method { return methodWrite }

func (x *writeExchange) request(c *wirefmt.Coder) {
	if !c.Writes() {
		x.commands = x.oneCommand[:0]
	}
	for i := range c.Length(len(x.commands), maxWriteBatch, 1) {
		if !c.Writes() {
			x.commands = append(x.commands, replica.Command{})
		}
		commandField(c, &x.commands[i])
	}
	if len(x.commands) == 0 {
		c.Fail("a write has no commands")
	}
}

func (x *writeExchange) response(c *wirefmt.Coder) {
	if !c.Writes() {
		x.resetResults()
	}
	size := 0
	for i := range x.results {
		r := &x.results[i]
		r.omitted = size > maxPageBytes && x.commands[i].Identity != nil
		c.Bool(&r.omitted)
		if r.omitted {
			continue
		}
		resultFields(c, &r.result)
		size += r.size()
		wirefmt.Uint(c, &r.version)
		if r.Token != 0 {
			timeField(c, &r.origin.EnqueuedAt)
			c.Text(&r.origin.Trace, maxWireText)
			c.Text(&r.lastError, maxWireText)
		}
	}
	c.Bool(&x.managed)
	c.Bool(&x.deduplicates)
	wirefmt.Int(c, &x.readyJobs, claiming.MaxBatch)
}

func (x *writeExchange) resetResults() {
	x.oneResult[0], x.results = (writeResult{}), x.oneResult[:]
	if len(x.commands) > 1 {
		x.results = make([]writeResult, len(x.commands))
	}
}

// commandField encodes or decodes a command in the format of the log.
func commandField(c *wirefmt.Coder, cmd *replica.Command) {
	if !c.Writes() {
		var encoded []byte
		c.Part(&encoded)
		if c.Err() == nil {
			if err := replica.Codec().Decode(encoded, cmd); err != nil {
				c.Fail("%v", err)
			}
		}
		return
	}
	buf := buffers.Get().(*[]byte)
	defer buffers.Put(buf)
	*buf, _ = replica.Codec().Append((*buf)[:0], cmd) // the member rejects what cannot be encoded
	c.Part(buf)
}

func resultFields(c *wirefmt.Coder, r *result) {
	r.Result.Fields(c)
	c.Bool(&r.Replayed)
	wirefmt.Uint(c, &r.FirstVersion)
	c.Text(&r.typ, maxWireText)
}

func (x *writeExchange) serve(ctx context.Context, m *member, _ func() error) error {
	x.resetResults()
	if first := &x.commands[0]; len(x.commands) == 1 && len(first.Do) > 0 && !isClaim(first) {
		res, version, err := m.applyForClient(ctx, x.commands[0])
		if err != nil {
			return err
		}
		x.results[0].result, x.results[0].version = *res, version
	} else if err := x.serveMany(ctx, m); err != nil {
		return err
	}
	x.managed = (m.kind == kindQueue || m.kind == kindLog) && m.instance.hasFormat(replica.FormatManaged)
	x.deduplicates = m.instance.hasFormat(replica.FormatDeduplicated)
	if firstClaim := slices.IndexFunc(x.commands, func(cmd replica.Command) bool { return isClaim(&cmd) }); firstClaim >= 0 && m.kind == kindQueue {
		now := m.now()
		m.inspect(func(sm *stateMachine) {
			for i := firstClaim; i < len(x.results); i++ {
				r := &x.results[i]
				r.origin, r.lastError = claimedJob(sm, replica.JobRef{Key: r.Key, Token: r.Token})
			}
			x.readyJobs, _, _ = sm.data.Claimable(now, x.commands[firstClaim].Type, claiming.MaxBatch)
		})
		m.offers.Settle(len(x.commands) - firstClaim)
	}
	return nil
}

func (x *writeExchange) serveMany(ctx context.Context, m *member) error {
	for i := range x.commands {
		if err := m.checkSupported(ctx, &x.commands[i]); err != nil {
			return err
		}
	}
	reserved, err := m.reserveForBatch(x.commands)
	if err != nil {
		return err
	}
	defer m.instance.usage.release(reserved)
	batch, err := m.group.ExecuteMany(ctx, x.commands...)
	if errors.Is(err, ErrDiskFull) { // the batch may also have deletes, and repetitions of applied writes
		return notApplied(errBatchRejected)
	}
	for i, res := range batch.Values {
		if cmd := &x.commands[i]; len(cmd.Do) > 0 && !isClaim(cmd) {
			m.instance.metrics.recordWrite(res, nil)
		}
		r := &x.results[i]
		r.result, r.version = *res, batch.Range.First+Version(i)
		if res.Replayed {
			r.version = Version(res.FirstVersion)
		}
		if len(x.commands) == 1 {
			err = deduplicationError(&res.Result)
		}
	}
	return err
}

func isClaim(cmd *replica.Command) bool { return len(cmd.Do) == 1 && cmd.Do[0].Act == replica.Claim }

// applyForClient executes a client's command on a proxy, and adds the steps that need a replica.
func (c *member) applyForClient(ctx context.Context, cmd replica.Command) (res *result, version Version, err error) {
	isPush := func(op replica.Op) bool { return op.Act == replica.Push || op.Act == replica.Schedule }
	switch {
	case c.kind == kindQueue && len(cmd.Do) > 0 && isPush(cmd.Do[0]):
		var full bool
		res, full, version, err = c.pushAll(ctx, cmd)
		if full {
			res = &result{Result: replica.Result{Problem: replica.QueueFull}}
		}
		if err == nil && slices.ContainsFunc(cmd.Do, func(op replica.Op) bool { return op.MarkedFailed() }) {
			c.awaitFailed(ctx)
		}
	case c.kind.rows == replica.KindTable && cmd.V3 && !c.group.Supports(replica.Command{V3: true}):
		cmd.Do = slices.Clone(cmd.Do)
		for i := range cmd.Do {
			if op := &cmd.Do[i]; op.Act == replica.Edit {
				op.TTL = c.remainingTTL(op.Key)
			}
		}
		fallthrough
	default:
		res, version, err = c.apply(ctx, cmd)
	}
	if errors.Is(err, errTypesUnknown) {
		return &result{Result: replica.Result{Problem: replica.UnknownTypes}}, 0, nil
	}
	return res, version, err
}

// execute is member.execute for a client whose types are declared.
func (cl *client) execute(ctx context.Context, cmd replica.Command) (*result, Version, error) {
	if cl.kind.prioritized {
		cl.noteOwnReplacement(ctx, &cmd)
	}
	for {
		x := new(writeExchange)
		cmd.Type = cl.types.currentDigest(cmd.Type)
		x.oneCommand[0], x.commands = cmd, x.oneCommand[:]
		if err := cl.submit(ctx, x); err != nil {
			return new(result), 0, err
		}
		r := &x.results[0]
		if r.Problem == replica.Undecodable {
			return new(result), 0, notApplied(errUndecodable)
		}
		if r.Problem != replica.UnknownTypes || cl.kind.isLock() && cmd.Type != cl.types.digest() {
			return &r.result, r.version, nil
		}
		if err := cl.declare(ctx); err != nil {
			return new(result), 0, err
		}
	}
}

// submit executes the commands of an exchange, each at most once. The commands of earlier calls that have returned are
// applied before them or never, if the collection deduplicates writes.
func (cl *client) submit(ctx context.Context, x *writeExchange) error {
	if err := cl.fenceAbandoned(ctx); err != nil {
		return err
	}
	first := &x.commands[0]
	if first.Identity != nil || len(first.Do) == 0 || first.Do[0].Act == replica.Declare { // repeating these is harmless
		return cl.send(ctx, x, callWrite)
	}
	if !cl.usesSlots(ctx) {
		return cl.send(ctx, x, callWriteOnce)
	}
	if !acquire(ctx, cl.slots.users, cl.lifetime.Done()) {
		return cl.callError(context.Cause(cl.doneContext(ctx)), false)
	}
	defer func() { <-cl.slots.users }()
	cl.slots.assign(x.commands)
	err := cl.sendWithSlots(ctx, x)
	if retry, ok := errors.AsType[*rejectedRetry](err); ok {
		err = cl.resolveRejection(ctx, x, retry)
	}
	for i := range x.results {
		x.results[i].Replayed = false // the caller has made only one call
	}
	cl.slots.release(x.commands, errors.Is(err, ErrOutcomeUnknown))
	return err
}

// doneContext returns ctx if it is done, and the client's lifetime otherwise.
func (cl *client) doneContext(ctx context.Context) context.Context {
	if ctx.Err() != nil {
		return ctx
	}
	return cl.lifetime
}

// send performs a writeExchange and records the state that its response reports.
func (cl *client) send(ctx context.Context, x *writeExchange, mode callMode) error {
	if err := cl.perform(ctx, x, mode); err != nil {
		return err
	}
	for i := range x.results {
		if x.results[i].omitted {
			again := &writeExchange{commands: []replica.Command{{Identity: x.commands[i].Identity}}}
			switch err := cl.perform(ctx, again, callWrite); {
			case errors.Is(err, ErrResultDropped):
				x.results[i].Problem = replica.ResultDropped
			case err != nil:
				return cl.callError(err, true)
			default:
				x.results[i] = again.results[0]
			}
		}
	}
	cl.instance.setFormat(replica.ImpliedFormat(x.managed, x.deduplicates))
	if cl.deduplicates.Load() != x.deduplicates {
		cl.deduplicates.Store(x.deduplicates)
	}
	cl.lastVersion.Store(uint64(x.results[len(x.results)-1].version))
	return nil
}

// recordedExchange looks up the result of a deduplicated command; see collection.recorded.
type recordedExchange struct {
	identity replica.Identity
	stale    bool

	result *result
}

func (*recordedExchange) method() method { return methodRecorded }

func (x *recordedExchange) request(c *wirefmt.Coder) {
	x.identity.Fields(c)
	c.Bool(&x.stale)
}

func (x *recordedExchange) response(c *wirefmt.Coder) {
	if optionalField(c, &x.result) {
		resultFields(c, x.result)
	}
}

func (x *recordedExchange) serve(ctx context.Context, m *member, _ func() error) error {
	x.result = nil
	err := m.runQuery(ctx, queryFunc(func(sm *stateMachine) {
		if first, ok := sm.data.Recorded(&x.identity); ok {
			x.result = &result{first, sm.data.Schema().Type(first.Value.Type)}
		}
	}), consistencyOf(x.stale))
	if x.result != nil {
		return deduplicationError(&x.result.Result)
	}
	return err
}

// turnExchange waits until a command should be sent again; see replicaView.awaitTurn.
type turnExchange struct{ command replica.Command }

func (*turnExchange) method() method             { return methodAwaitTurn }
func (x *turnExchange) request(c *wirefmt.Coder) { commandField(c, &x.command) }
func (*turnExchange) response(*wirefmt.Coder)    {}

func (x *turnExchange) serve(ctx context.Context, m *member, _ func() error) error {
	if m.kind.isLock() && len(x.command.Do) == 0 {
		return notApplied(errors.New("the command has no operation"))
	}
	ctx, stop := m.untilRecorded(ctx, x.command.Identity)
	defer stop()
	if err := m.awaitTurn(ctx, &x.command); err != nil && context.Cause(ctx) != errRecorded {
		return err
	}
	return nil
}

// errRecorded is the cause with which untilRecorded cancels its context.
var errRecorded = errors.New("another attempt with the same identity has succeeded")

// recordedPollInterval is the interval at which untilRecorded checks the replica.
const recordedPollInterval = 200 * time.Millisecond

// untilRecorded returns a context that is canceled once the local replica has a result for o, which may be nil. It ends the
// wait of a request that a concurrent attempt at another member has completed. The caller must call stop.
func (c *member) untilRecorded(ctx context.Context, o *replica.Identity) (_ context.Context, stop func()) {
	if o == nil {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var polling sync.WaitGroup
	polling.Go(func() {
		for c.sleep(ctx, recordedPollInterval) {
			if res, _ := c.recorded(ctx, o, groups.Weak); res != nil {
				cancel(errRecorded)
			}
		}
	})
	return ctx, func() {
		cancel(nil)
		polling.Wait()
	}
}
