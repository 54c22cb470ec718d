package replica

import (
	"math"
	"strings"
	"time"

	"github.com/tidwall/btree"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Limits of deduplication. Replicas must agree on them, so they must not change.
const (
	// RecordTTL is how long the record of a key or an idle slot is kept.
	RecordTTL = 10 * time.Minute
	// MinRecordTTL is how long such a record is kept while the collection has MaxRecords of them.
	MinRecordTTL = time.Minute
	// MaxRecords limits the records of keys and slots, and MaxSources limits the records of sources.
	MaxRecords = 500_000
	MaxSources = 65_536

	// A result is large if its strings exceed maxSmallResult bytes. The oldest large results are dropped when they exceed
	// maxLargeResults bytes in total. Their records stay, so the commands are still not repeated.
	maxSmallResult  = 64
	maxLargeResults = 64 << 20

	// slotTimeStep is how much older than the slot's latest command the time of its record can be.
	slotTimeStep = time.Second

	// maxExpiriesPerCommand limits the work that one command spends on expired records.
	maxExpiriesPerCommand = 1024
)

// maxBufferSize limits the buffer that a dedupTable keeps, in bytes.
const maxBufferSize = 4 << 10

// dedupTable holds the records of the commands with an [Identity]. The zero value is empty.
type dedupTable struct {
	// records holds each encoded record by its id, which is a prefix of the encoding.
	records btree.Map[string, string]
	// expiring and large hold a dueKey with record.at and the id for each record of a key or a slot, and for each record
	// with a large result.
	expiring, large btree.Map[string, struct{}]
	largeBytes      int
	accepted        sequenceSets
	// internalSources is the number of records for which isInternalSource is true.
	internalSources int

	// forgets is set from Format5 on, which uses the following fields; see source.go.
	forgets   bool
	forgotten sequenceSets
	sources   boxedMap[sourceInfo]     // by id
	itemTimes btree.Map[string, int64] // by itemKey

	// steps is empty below Format7; see step.go.
	steps stepOutcomes

	// scratch and buffer are used by encode.
	scratch record
	buffer  []byte
}

// record is the result of a key's command, or of the command with the highest sequence number of a slot or a source.
type record struct {
	id               RecordID
	mode             IdentityMode
	sequence, digest uint64
	at               LogPosition
	result           Result
}

// Fields implements [wirefmt.Message].
func (rec *record) Fields(c *wirefmt.Coder) {
	c.Array(rec.id[:])
	wirefmt.Byte(c, &rec.mode)
	if rec.mode == ActivateOnly || rec.mode >= numIdentityModes {
		c.Fail("invalid deduplication mode %d", rec.mode)
	}
	wirefmt.Uint(c, &rec.sequence)
	wirefmt.Uint(c, &rec.digest)
	wirefmt.Uint(c, &rec.at.Version)
	timeField(c, &rec.at.Time)
	rec.result.Fields(c)
}

// Fields implements [wirefmt.Message]. It omits Replayed and the fields after it.
func (r *Result) Fields(c *wirefmt.Coder) {
	wirefmt.Byte(c, &r.Problem)
	c.Bool(&r.OK)
	c.Bool(&r.flag)
	r.Value.fields(c)
	c.Text(&r.Key, maxTextSize)
	c.Text(&r.Priority, maxTextSize)
	wirefmt.Int(c, &r.Count, math.MaxInt)
	wirefmt.Int(c, &r.Added, math.MaxInt)
	wirefmt.Uint(c, &r.Token)
	wirefmt.Uint(c, &r.Turn)
}

// largeSize returns the size of a large result's strings, and zero for a small result.
func (rec *record) largeSize() int {
	if n := len(rec.result.Value.Data) + len(rec.result.Key) + len(rec.result.Priority); n > maxSmallResult {
		return n
	}
	return 0
}

func (t *dedupTable) get(id RecordID) (rec record, ok bool) {
	encoded, ok := t.records.Get(string(id[:]))
	if ok {
		rec.decode(packed(encoded))
	}
	return rec, ok
}

// decode reads the output of Fields without allocating, because every write of a client needs its slot's record. The
// strings of the result share the memory of p.
func (rec *record) decode(p packed) {
	p = p[copy(rec.id[:], p):]
	number := func() (x uint64) {
		x, p = p.uvarint() // also reads the modes, problems and Booleans, which are below 128
		return x
	}
	text := func() (s string) {
		s, p = p.cutString()
		return s
	}
	rec.mode = IdentityMode(number())
	rec.sequence = number()
	rec.digest = number()
	rec.at = LogPosition{number(), int64(number())}
	rec.result = Result{
		Problem: Problem(number()), OK: number() != 0, flag: number() != 0, Value: Value{Type: uint16(number()), Data: text()},
		Key: text(), Priority: text(), Count: int(number()), Added: int(number()), Token: number(), Turn: number(),
	}
}

// encode returns the encoding of a record.
func (t *dedupTable) encode(rec *record) string {
	t.scratch = *rec // rec would escape to the heap
	t.buffer = wirefmt.Append(t.buffer[:0], &t.scratch)
	encoded := string(t.buffer)
	t.scratch = (record{})
	if cap(t.buffer) > maxBufferSize {
		t.buffer = nil
	}
	return encoded
}

// put stores a record. A previous record with the same id must have been removed, because the tree would keep its key, and with
// it its encoding.
func (t *dedupTable) put(rec *record) {
	encoded := t.encode(rec)
	id := encoded[:len(rec.id)]
	if rec.mode != ByKey { // the key outlives this encoding; see overwrite
		id = strings.Clone(id)
	}
	t.records.Set(id, encoded)
	age := dueKey(rec.at.Time, id)
	if rec.mode != BySource {
		t.expiring.Set(age, struct{}{})
	} else if isInternalSource(rec.id) {
		t.internalSources++
	}
	if n := rec.largeSize(); n > 0 {
		t.large.Set(age, struct{}{})
		t.largeBytes += n
	}
}

// overwrite replaces a record without touching the indexes, so the record of a busy slot keeps the time of old. It returns
// false if rec is not the latest command of a slot or a source, or if the indexes must change.
func (t *dedupTable) overwrite(old, rec *record) bool {
	wasLarge, isLarge := old.largeSize() > 0, rec.largeSize() > 0
	switch {
	case rec.mode != old.mode || rec.sequence <= old.sequence:
		return false
	case rec.mode == BySource && !wasLarge && !isLarge: // no index has the record
	case rec.mode == BySlot && rec.at.Time-old.at.Time < int64(slotTimeStep) && wasLarge == isLarge:
		rec.at.Time = old.at.Time
	default:
		return false
	}
	encoded := t.encode(rec)
	t.records.Set(encoded[:len(rec.id)], encoded)
	t.largeBytes += rec.largeSize() - old.largeSize()
	return true
}

// remove removes a record and its index entries.
func (t *dedupTable) remove(rec *record) {
	t.records.Delete(string(rec.id[:]))
	age := dueKey(rec.at.Time, string(rec.id[:]))
	t.expiring.Delete(age)
	if rec.mode == BySource && isInternalSource(rec.id) {
		t.internalSources--
	}
	if n := rec.largeSize(); n > 0 {
		t.large.Delete(age)
		t.largeBytes -= n
	}
}

// oldest returns the oldest record in an index, which must not be empty.
func (t *dedupTable) oldest(index *btree.Map[string, struct{}]) record {
	_, id := earliest(index)
	rec, _ := t.get(RecordID([]byte(id)))
	return rec
}

// judge decides whether a command with o must not be executed, and then returns its result. It also returns the Identity with which
// the command must be recorded otherwise.
func (t *dedupTable) judge(o *Identity) (_ *Identity, _ Result, decided bool) {
	o, problem := t.resolve(o)
	if o.Batch != nil {
		problem = t.checkBatch(o)
	}
	if o.After != 0 && !t.accepted.contains(o.ID, o.After) && !t.forgotten.contains(o.ID, o.After) {
		problem = Missing
	}
	if problem != None {
		return o, Result{Problem: problem}, true
	}
	res, repeated := t.lookup(o)
	return o, res, repeated
}

// lookup returns the result for a command that is a repetition, or may be one. It returns false if the command is new.
func (t *dedupTable) lookup(o *Identity) (Result, bool) {
	forgotten := o.Mode == BySource && t.isForgotten(o.ID, o.Sequence)
	if o.Mode != ByKey && !forgotten && !t.accepted.contains(o.ID, o.Sequence) {
		return Result{}, false
	}
	rec, ok := t.get(o.ID)
	switch {
	case !ok:
		return Result{}, false
	case forgotten && rec.sequence != o.Sequence:
		return Result{Problem: Forgotten}, true
	case (o.Mode == ByKey || o.IsCallerSlot()) && rec.digest != o.Digest:
		return Result{Problem: KeyReused}, true
	case o.Mode != ByKey && rec.sequence != o.Sequence, o.Mode == BySource && rec.result.Problem == ResultDropped:
		rec.result = Result{Problem: Duplicate}
	}
	rec.result.Replayed, rec.result.FirstVersion = true, rec.at.Version
	return rec.result, true
}

// makeRoom ensures that the command can be recorded, or returns why it cannot.
func (t *dedupTable) makeRoom(o *Identity, now int64, f Format) Problem {
	if o.Item != nil {
		t.forgetFinished(o)
		if t.entryCount() >= maxItemEntries {
			return TooManyGaps
		}
	}
	full := t.expiring.Len() >= MaxRecords
	if o.Mode == BySource {
		full = !t.hasRoomForSource(o.ID, f)
	}
	if !full {
		return None
	}
	switch _, known := t.records.Get(string(o.ID[:])); {
	case known:
		return None
	case o.Mode == BySource:
		return TooManySources
	case t.removeOldest(now - int64(MinRecordTTL)):
		return None
	default:
		return TooManyRecords
	}
}

// add records the result of a new command.
func (t *dedupTable) add(o *Identity, at LogPosition, res *Result) {
	rec := record{o.ID, o.Mode, o.Sequence, o.Digest, at, *res}
	var old record
	known := false // a key with a record would have been a repetition
	if o.Mode != ByKey {
		overLimit := t.accept(o)
		if overLimit {
			t.limitGaps(o)
		}
		old, known = t.get(o.ID)
	}
	if !known {
		t.put(&rec)
	} else if !t.overwrite(&old, &rec) {
		t.remove(&old)
		if old.sequence > o.Sequence {
			rec, rec.at.Time = old, at.Time
		}
		t.put(&rec)
	}
	for t.largeBytes > maxLargeResults {
		rec := t.oldest(&t.large)
		t.remove(&rec)
		if rec.result.Problem == None {
			rec.result = Result{Problem: ResultDropped}
		} else {
			rec.result.Value = Value{} // the existing value of a failed check
		}
		rec.result.Key, rec.result.Priority = "", ""
		t.put(&rec)
	}
}

// removeOldest removes the oldest record of a key or a slot if it was written at or before a time. It reports whether
// it did.
func (t *dedupTable) removeOldest(writtenBy int64) bool {
	if at, _ := earliest(&t.expiring); t.expiring.Len() == 0 || at > writtenBy {
		return false
	}
	rec := t.oldest(&t.expiring)
	t.remove(&rec)
	if rec.mode == BySlot {
		t.accepted.remove(rec.id)
	}
	return true
}

func (t *dedupTable) expire(now int64) {
	for n := 0; n < maxExpiriesPerCommand && t.removeOldest(now-int64(RecordTTL)); n++ {
	}
}

// nextDue returns when a command would remove a record, or zero if none would. The time is rounded up to a minute, so
// that an idle collection needs few such commands.
func (t *dedupTable) nextDue() int64 {
	at, _ := earliest(&t.expiring)
	if t.expiring.Len() == 0 || at > math.MaxInt64-int64(RecordTTL+time.Minute) {
		return 0
	}
	return at - at%int64(time.Minute) + int64(RecordTTL+time.Minute)
}

func (t *dedupTable) copy() *dedupTable {
	return &dedupTable{
		records: *t.records.Copy(), expiring: *t.expiring.Copy(), large: *t.large.Copy(), largeBytes: t.largeBytes, accepted: t.accepted.copy(),
		forgets: t.forgets, forgotten: t.forgotten.copy(), sources: *t.sources.Copy(), itemTimes: *t.itemTimes.Copy(), steps: t.steps.copy(),
		internalSources: t.internalSources,
	}
}

// fields reads or writes the table in a snapshot.
func (t *dedupTable) fields(c *wirefmt.Coder) {
	all := func(yield func(record) bool) {
		t.records.Scan(func(_, encoded string) bool {
			var rec record
			rec.decode(packed(encoded))
			return yield(rec)
		})
	}
	wirefmt.Each(c, t.records.Len(), all, (*record).Fields, func(rec *record) {
		if last, _, ok := t.records.Max(); ok && string(rec.id[:]) <= last {
			c.Fail("deduplication records are out of order")
			return
		}
		t.put(rec)
	})
	t.accepted.fields(c)
}
