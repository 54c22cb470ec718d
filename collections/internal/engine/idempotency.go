package engine

import (
	"context"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/bridge/writeid"
)

// DuplicateKey is the context key of the *atomic.Bool of DetectDuplicate.
type DuplicateKey struct{}

// NoteDuplicate records that the command with o was a repetition. A slot is not the caller's identity, so it does not count.
func NoteDuplicate(ctx context.Context, o *replica.Identity) {
	if detected, ok := ctx.Value(DuplicateKey{}).(*atomic.Bool); ok && o != nil && o.Mode != replica.BySlot {
		detected.Store(true)
	}
}

// WriteID is the identity that the caller has given to a write. Only the commands of that write carry it, and not other
// commands with the same context, such as declarations and renewals.
type WriteID struct {
	Mode     replica.IdentityMode
	Name     string
	Sequence uint64
	// after, Item, step, call and input are the fields of replica.Identity.
	after uint64
	Item  *replica.ItemMark
	step  *replica.StepMark
	call  *stepCall
	input Input
	// fingerprint replaces the digest of the request, unless it is nil; see writeid.WithFingerprint.
	fingerprint *uint64
	// tentative sets replica.Identity.Tentative; see writeid.Tentative.
	tentative bool
}

// MaxIdentityName limits the name of a WriteID, in bytes.
const MaxIdentityName = 1024

// WriteIDKey is the context key of a *WriteID, a WriteIDFunc, a *step or a *writeid.Slot.
type WriteIDKey = writeid.Key

// WithWriteID returns a context whose write has an identity. after and sequence are zero for a key.
func WithWriteID(ctx context.Context, mode replica.IdentityMode, name string, after, sequence uint64) context.Context {
	return context.WithValue(ctx, WriteIDKey{}, &WriteID{Mode: mode, Name: name, Sequence: sequence, after: after})
}

// HasWriteID reports whether the write with a context has an identity.
func HasWriteID(ctx context.Context) bool { return ctx.Value(WriteIDKey{}) != nil }

// WriteIDFunc determines the identity of a write when the write starts.
type WriteIDFunc func() (*WriteID, error)

// WriteID is like [WriteIDOf], but the writes within a transaction have no identity, because its commit has one.
func (c *Collection) WriteID(ctx context.Context) (*WriteID, error) {
	if c.InTxn {
		return nil, nil
	}
	return WriteIDOf(ctx)
}

// WriteIDOf returns the identity of the write that has the context ctx, or nil if it has none.
func WriteIDOf(ctx context.Context) (id *WriteID, err error) {
	switch v := ctx.Value(WriteIDKey{}).(type) {
	case *WriteID:
		id, err = v, v.checkName()
	case WriteIDFunc:
		id, err = v()
	case *writeid.Slot:
		return &WriteID{Mode: replica.BySlot, Name: v.Name, Sequence: v.Sequence, fingerprint: &v.Digest}, nil
	case *step:
		id, err = v.writeID(ctx)
	}
	if id == nil || err != nil {
		return nil, err
	}
	if hash, ok := writeid.Fingerprint(ctx); ok {
		id = new(*id)
		id.fingerprint, id.tentative = &hash, writeid.IsTentative(ctx)
	}
	return id, nil
}

func (id *WriteID) checkName() error {
	if len(id.Name) > 0 && len(id.Name) <= MaxIdentityName {
		return nil
	}
	what := "an idempotency key"
	if id.Mode == replica.BySource {
		what = "the name of a source"
	}
	return fault.NotApplied(fmt.Errorf("%s must have 1 to %d bytes, not %d", what, MaxIdentityName, len(id.Name)))
}

// MaxStepSuffix limits what identity appends to the name of a source, in bytes.
const MaxStepSuffix = 32

// Identity returns the replica.Identity for a command of the write, or nil if id is nil. request describes the whole write, and
// part numbers its commands from zero.
func (id *WriteID) Identity(request *replica.Command, part uint64) *replica.Identity {
	if id == nil {
		return nil
	}
	if id.step != nil {
		if part == 0 {
			id.call.digest = request.RequestDigest()
		}
		o := &replica.Identity{
			Mode: id.Mode, ID: replica.NewRecordID(id.Mode, id.call.name, part), Tentative: id.tentative, Name: id.Name, Step: id.step, Call: id.call,
			Input: &id.input, Digest: request.StepShape(),
		}
		o.SetStrict()
		return o
	}
	o := &replica.Identity{Mode: id.Mode, ID: replica.NewRecordID(id.Mode, id.Name, part), Sequence: id.Sequence, Tentative: id.tentative}
	switch {
	case id.Mode == replica.BySource && part == 0:
		o.Name, o.After, o.Item = id.Name, id.after, id.Item
	case id.Item != nil:
		o.Name, o.Item = fmt.Sprintf("%s\x00%d", id.Name, part), id.Item
	case id.Mode == replica.BySource:
	case id.fingerprint != nil:
		o.Digest = *id.fingerprint
	default:
		o.Digest = request.RequestDigest()
	}
	return o
}

// TentativeIdentity is like identity for the attempts of an Update of a key or, if key is nil, of a transaction.
func (id *WriteID) TentativeIdentity(key *replica.Text) *replica.Identity {
	var request replica.Command
	if key != nil {
		request.If = []replica.Check{{Key: *key}}
	}
	o := id.Identity(&request, 0)
	if o != nil {
		o.Tentative, o.Echo = true, key != nil
	}
	if key == nil {
		o.SetStepMethod(replica.MethodTx)
	}
	return o
}

// WithoutWriteID returns a context for the commands that are not the caller's write.
func WithoutWriteID(ctx context.Context) context.Context {
	return context.WithValue(ctx, WriteIDKey{}, nil)
}

// ApplyIdentified is Apply for a write that consists of one command.
func (c *Collection) ApplyIdentified(ctx context.Context, cmd replica.Command) (*exchange.Reply, groups.Index, error) {
	id, err := c.WriteID(ctx)
	if err != nil {
		return new(exchange.Reply), 0, err
	}
	cmd.Identity = id.Identity(&cmd, 0)
	return c.Apply(ctx, cmd)
}

// Recorded returns the result of an earlier command with the same Identity, or nil if there is none.
func (c *Collection) Recorded(ctx context.Context, o *replica.Identity, consistency groups.Consistency) (res *exchange.Reply, err error) {
	if o == nil {
		return nil, nil
	}
	x := &exchange.ReadRecorded{Identity: *o, Stale: consistency == groups.Weak}
	err = c.Backend.Perform(ctx, x, exchange.ModeOf(x.Stale))
	if err != nil || x.Result == nil {
		return x.Result, err
	}
	done, err := useStep(c, o) // the write ends as a duplicate, without a command
	if err != nil {
		return nil, err
	}
	if err := done(x.Result, true, nil); err != nil {
		return nil, err
	}
	monitorStage(ctx, c, o, true)
	return x.Result, nil
}

// RecordedOr handles a write that failed with cause before it was sent. An earlier attempt may have caused the failure by
// its effect, so RecordedOr returns the result of that attempt if there is one, and cause otherwise.
func (c *Collection) RecordedOr(ctx context.Context, o *replica.Identity, cause error) (*exchange.Reply, groups.Index, error) {
	res, err := c.Recorded(ctx, o, groups.Strong)
	switch {
	case err != nil:
		return new(exchange.Reply), 0, err
	case res == nil:
		return new(exchange.Reply), 0, cause
	default:
		NoteDuplicate(ctx, o)
		return res, groups.Index(res.FirstVersion), nil
	}
}

// ConflictBackoff spaces the attempts of modifyRowIdentified.
var ConflictBackoff = backoff.Exponential(time.Millisecond, 50*time.Millisecond)

// modifyRowIdentified is modifyRow for a write with an identity, which cannot share a command with other writes. The result
// has the written value, and OK reports whether the row exists afterwards.
func (c *Collection) modifyRowIdentified(ctx context.Context, key replica.Text, o *replica.Identity, change func(exchange.Reply) updateStep) (*exchange.Reply, groups.Index, error) {
	for conflicts := 0; ; conflicts++ {
		checks := []replica.Check{{Key: key}}
		row, _, err := c.Backend.ReadRow(ctx, checks)
		if err != nil {
			return new(exchange.Reply), 0, err
		}
		s := change(row)
		if s.err == nil {
			s.err = expectRow(c.Types, &checks[0], row)
		}
		if s.err != nil {
			return c.RecordedOr(ctx, o, s.err)
		}
		cmd := c.Coder.Command(s.op)
		cmd.If, cmd.Identity = checks, o
		if res, version, err := c.Apply(ctx, cmd); err != nil || !res.Conflicted() || res.Replayed {
			return res, version, err
		}
		if conflicts > 0 { // the next command reports a canceled context
			c.Backend.Sleep(ctx, ConflictBackoff.Delay(conflicts, rand.Float64()))
		}
	}
}

// IdentifiesItem reports whether ctx is the result of ItemIdentity.ExactlyOnce.
func IdentifiesItem(ctx context.Context) bool {
	_, ok := ctx.Value(WriteIDKey{}).(WriteIDFunc)
	return ok
}

// LastSequence implements SourceStore.
func (c *Collection) LastSequence(ctx context.Context, source string) (uint64, bool, error) {
	x := &exchange.ReadCounter{Counter: exchange.LatestSequence, Name: source}
	err := c.Backend.Perform(ctx, x, exchange.CallRead)
	return x.Value, x.Found, err
}

// SourcesAfter implements SourceStore.
func (c *Collection) SourcesAfter(ctx context.Context, id []byte) ([]replica.Source, error) {
	x := &exchange.ReadSources{After: id}
	err := c.Backend.Perform(ctx, x, exchange.CallRead)
	return x.Page, err
}

// DeleteSource implements SourceStore.
func (c *Collection) DeleteSource(ctx context.Context, name string) (bool, error) {
	switch {
	case c.Reader:
		return false, Reject(c.Backend, fault.ErrCannotDeleteSource)
	case name == "" || len(name) > replica.MaxSourceName:
		return false, fault.Rejected(fmt.Errorf("the name of a source must have 1 to %d bytes, not %d", replica.MaxSourceName, len(name)))
	}
	var id []byte
	if hash, ok := strings.CutPrefix(name, "#"); ok && len(hash) == 2*len(replica.RecordID{}) {
		id, _ = hex.DecodeString(hash) // the replica ignores a partial id
	}
	res, _, err := c.ApplyIdentified(ctx, replica.NewCommand(0, replica.DeleteSourceOp(name, id)))
	return res.OK, err
}
