package member

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// serveExchange sets the fields of the response. A stream calls flush to send them as a chunk; the client may then change the fields
// of the request.
func serveExchange(ctx context.Context, m *member, x exchange.Exchange, flush func() error) error {
	switch x := x.(type) {
	case *exchange.AwaitJobs:
		return serveJobs(ctx, m, x)
	case *exchange.AwaitPush:
		return serveAwaitPush(ctx, m, x)
	case *exchange.ReadClaim:
		return serveClaim(ctx, m, x)
	case *exchange.ReadPage:
		return readPage(ctx, m, x, consistencyOf(x.Stale), exchange.MaxPageBytes)
	case *exchange.ReadPages:
		return servePages(ctx, m, x, flush)
	case *exchange.Describe:
		return serveDescribe(ctx, m, x)
	case *exchange.ReadRow:
		return serveRow(ctx, m, x)
	case *exchange.ReadKeys:
		return serveKeys(ctx, m, x)
	case *exchange.ReadCounter:
		return serveCounter(ctx, m, x)
	case *exchange.Watch:
		return serveWatch(ctx, m, x, flush)
	case *exchange.Export:
		return serveExport(ctx, m, x, flush)
	case *exchange.Write:
		return serveWrite(ctx, m, x)
	case *exchange.FindClaim:
		return serveFindClaim(ctx, m, x)
	case *exchange.ReadRecorded:
		return serveRecorded(ctx, m, x)
	case *exchange.AwaitTurn:
		return serveTurn(ctx, m, x)
	case *exchange.CursorWait:
		return serveCursorWait(ctx, m, x)
	case *exchange.ReadJobStatus:
		return serveJobStatus(ctx, m, x)
	case *exchange.ReadCompleted:
		return serveCompleted(ctx, m, x)
	case *exchange.ReadPolicy:
		return servePolicy(ctx, m, x)
	case *exchange.ReadSchedules:
		return serveSchedules(ctx, m, x)
	case *exchange.LogLocate:
		return serveLogLocate(ctx, m, x)
	case *exchange.LogRead:
		return serveLogRead(ctx, m, x)
	case *exchange.LogReads:
		return serveLogReads(ctx, m, x, flush)
	case *exchange.LogInspect:
		return serveLogInspect(ctx, m, x)
	case *exchange.LogAwaitJobs:
		return serveLogAwaitJobs(ctx, m, x)
	case *exchange.LogFetch:
		return serveLogFetch(ctx, m, x)
	case *exchange.LogFetchByClaim:
		return serveLogFetchByClaim(ctx, m, x)
	case *exchange.LogItemMark:
		return serveLogItemMark(ctx, m, x)
	case *exchange.LogPlanMove:
		return serveLogPlanMove(ctx, m, x)
	case *exchange.LogTrimPoint:
		return serveLogTrimPoint(ctx, m, x)
	case *exchange.ReadSources:
		return serveSources(ctx, m, x)
	case *exchange.ReadStepMark:
		return m.runQuery(ctx, queryFunc(func(sm *stateMachine) { x.Mark, x.Problem = replica.MarkOf(sm.data, &x.Delivery, x.Choice) }), consistencyOf(x.Stale))
	default:
		panic(fmt.Sprintf("member: no function serves %T", x))
	}
}

// consistencyOf returns the consistency of a read.
func consistencyOf(stale bool) groups.Consistency {
	if stale {
		return groups.Weak
	}
	return groups.Strong
}

// readPage sets the response of x. The page ends after maxBytes.
func readPage(ctx context.Context, m *member, x *exchange.ReadPage, consistency groups.Consistency, maxBytes int) error {
	if m.Kind == engine.KindLog {
		return fault.NotApplied(errors.New("a log has no pages"))
	}
	var f *replica.Frozen
	rest, hasPlace := replica.Unlisted{From: x.Skip}, true
	freeze := queryFunc(func(sm *stateMachine) {
		f = sm.freeze()
		switch m.Kind.Rows {
		case replica.KindList:
			rest, hasPlace = sm.data.Unlisted(x.Skip, x.Token)
		case replica.KindQueue:
			// A cursor has the version of a job, and a merge or a restore gives the versions after its start to other jobs.
			position, known := x.CursorPosition()
			hasPlace = !known || sm.data.Reaches(position)
		}
	})
	err := m.runQuery(ctx, freeze, consistency)
	if err == nil && !hasPlace && consistency == groups.Weak { // this member may only lag behind the previous page
		err = m.runQuery(ctx, freeze, groups.Strong)
	}
	if err != nil {
		return err
	}
	if !hasPlace {
		return fault.NotApplied(fault.ErrListingAborted)
	}
	x.Schema = *f.Schema()
	x.Rows = nil
	x.More = false
	x.Next = rest.From
	x.NextToken = x.Token
	x.Version, x.Resume = positionOf(&f.Replica)
	size := 0
	for token, row := range pageRows(x, rest, f, m.Kind, m.Now()) {
		if x.State == nil || row.Job.State == *x.State {
			x.More = len(x.Rows) >= x.Limit || size >= maxBytes
			if x.More {
				break
			}
			if len(x.Rows) == cap(x.Rows) { // The smaller steps of append would allocate five times the size of a large page.
				x.Rows = slices.Grow(x.Rows, min(len(x.Rows), x.Limit-len(x.Rows)))
			}
			x.Rows = append(x.Rows, row)
			size += len(row.Key) + len(row.Priority) + len(row.Value.Data) + len(row.Job.Worker) + len(row.Job.LastError)
		}
		x.Next, x.NextToken = x.Next+1, token
	}
	return nil
}

// pageRows returns the rows from the start of the page on, each with its page token. Only a list uses rest.
func pageRows(x *exchange.ReadPage, rest replica.Unlisted, f *replica.Frozen, k engine.Kind, now int64) iter.Seq2[string, replica.JobRow] {
	return func(yield func(string, replica.JobRow) bool) {
		switch k.Rows {
		case replica.KindList:
			for i := rest.From; i < rest.To && yield(rest.Token, replica.JobRow{Value: f.List().Get(i)}); i++ {
			}
		case replica.KindQueue:
			q, skipped := f.Queue(), 0
			pushedBy, isLimited := f.VersionAt(x.PushedBy())
			isLimited = isLimited && x.Order != exchange.FailureOrder
			rows := q.JobsAfter(x.Token)
			switch x.Order {
			case exchange.AscendingOrder:
				rows = q.AscendAfter(x.Token)
			case exchange.FailureOrder:
				rows = q.FailedJobsAfter(x.Token, now)
			}
			for token, row := range rows {
				if isLimited && replica.VersionOfCursor(token) > pushedBy {
					continue
				}
				skipped++
				if skipped > x.Skip && !yield(token, visibleJob(row, q, now)) {
					return
				}
			}
		case replica.KindTable, replica.KindKeyedLock:
			for row := range f.Table().Range(x.From, x.To) {
				if (row.Expires == 0 || row.Expires > now) && !yield(row.Key, replica.JobRow{Row: row}) {
					return
				}
			}
		}
	}
}

func serveDescribe(ctx context.Context, m *member, x *exchange.Describe) error {
	err := m.runQuery(ctx, queryFunc(func(sm *stateMachine) {
		x.Schema, x.Policy = *sm.data.Schema(), replica.DefaultPolicy
		x.Version, x.Resume = positionOf(sm.data)
		if m.Kind == engine.KindQueue {
			x.Policy = sm.data.QueuePolicy()
		}
	}), consistencyOf(x.Stale))
	if err != nil {
		return err
	}
	x.Length = m.length(m.state.inspect)
	if x.WithStatus {
		x.Status = new(m.replicaStatus())
	}
	// The reads above return nothing if the handle is closed.
	return m.runQuery(ctx, queryFunc(func(*stateMachine) {}), groups.Weak)
}

// positionOf returns the version of a replica and the position from which Watch continues.
func positionOf(r *replica.Replica) (version, resume groups.Index) {
	v := r.Applied().Version
	return groups.Index(v), groups.Index(r.History().Position(v))
}

func serveRow(ctx context.Context, m *member, x *exchange.ReadRow) error {
	return m.runQuery(ctx, queryFunc(func(sm *stateMachine) {
		data := sm.data
		switch x.Row, x.Found = (replica.JobRow{}), false; m.Kind.Rows {
		case replica.KindList:
			findInList(x, data)
		case replica.KindQueue, replica.KindLog:
			findJob(x, data.QueueOf(x.Key), m.Now())
		case replica.KindTable, replica.KindKeyedLock:
			if row, ok := data.Table().Get(x.Key); ok && (row.Expires == 0 || row.Expires > m.Now()) {
				x.Row.Row, x.Found = row, true
			}
		}
		x.Contended = data.WaitStatus(&replica.Command{If: []replica.Check{{Key: replica.Text(x.Key)}}}).First != 0
		if m.Kind.Rows == replica.KindList || x.OnlyReady() {
			x.Since, x.History = max(data.Since(data.Changed()), 1), data.History().Number()
		}
		x.Type, x.Version = data.Schema().Type(x.Row.Value.Type), groups.Index(data.Applied().Version)
	}), consistencyOf(x.Stale))
}

func serveKeys(ctx context.Context, m *member, x *exchange.ReadKeys) error {
	if m.Kind.Rows != replica.KindTable {
		return fault.NotApplied(fmt.Errorf("a %s has no table", m.Kind.Name))
	}
	size := 0
	err := m.runQuery(ctx, queryFunc(func(sm *stateMachine) {
		x.Schema, x.Version = *sm.data.Schema(), groups.Index(sm.data.Applied().Version)
		x.Rows, size = nil, 0
		now := m.Now()
		for _, key := range x.Keys {
			if row, ok := sm.data.Table().Get(key); ok && (row.Expires == 0 || row.Expires > now) {
				x.Rows, size = append(x.Rows, replica.JobRow{Row: row}), size+len(row.Key)+len(row.Value.Data)
			}
		}
	}), consistencyOf(x.Stale))
	if err == nil && size > exchange.MaxPageBytes && len(x.Rows) > 1 {
		return fmt.Errorf("collections: %w (the entries have %d bytes, and the limit is %d; read fewer keys)", groups.ErrTooLarge, size, exchange.MaxPageBytes)
	}
	return err
}

func findInList(x *exchange.ReadRow, data *replica.Replica) {
	i, n := x.Index, uint64(data.Len())
	if i == replica.Last {
		i = n - 1
	}
	x.Found = i < n
	if x.Found {
		x.Row.Value = data.List().Get(int(i))
	}
}

func findJob(x *exchange.ReadRow, q *replica.Queue, now int64) {
	switch {
	case x.OnlyReady():
		x.Row.Row, x.Found = q.NextReady(x.Selector == exchange.RowMax)
	case x.Selector == exchange.RowMin:
		x.Row.Row, x.Found = q.Min()
	case x.Selector == exchange.RowMax:
		x.Row.Row, x.Found = q.Max()
	default:
		x.Row.Row, x.Found = q.Get(x.Key)
	}
	if x.Found {
		x.Row.Job, x.Row.Origin = q.Job(x.Row.Key), q.Origin(x.Row.Key)
		x.Row = visibleJob(x.Row, q, now)
	}
}

func serveCounter(ctx context.Context, m *member, x *exchange.ReadCounter) error {
	if x.Counter != exchange.LatestSequence && m.Kind != engine.KindQueue {
		return errNotAQueue
	}
	return m.runQuery(ctx, queryFunc(func(sm *stateMachine) {
		switch x.Counter {
		case exchange.LatestSequence:
			x.Value, x.Found = sm.data.LastSequence(replica.NewRecordID(replica.BySource, x.Name, 0))
		case exchange.LatestTick:
			tick, registered := sm.data.Queue().LastTick(x.Name)
			x.Value, x.Found = uint64(tick), registered
		case exchange.BlockingJobs:
			x.Value, x.Found = uint64(sm.data.Blocking(m.Types.Digest())), true
		}
	}), consistencyOf(x.Counter != exchange.LatestSequence))
}

func serveSources(ctx context.Context, m *member, x *exchange.ReadSources) error {
	return m.runQuery(ctx, queryFunc(func(sm *stateMachine) {
		x.Page = nil
		for s := range sm.data.Sources(x.After) {
			x.Page = append(x.Page, s)
			if len(x.Page) == exchange.MaxSourcesPage {
				return
			}
		}
	}), groups.Strong)
}
