package collections_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

type payment struct {
	Account string
	N       int
	Pad     string
}

type paymentItem = collections.Item[payment]

// paymentLog holds the methods that Log and LogClient share.
type paymentLog interface {
	Append(context.Context, ...payment) (collections.Span, error)
	AppendFrom(ctx context.Context, source string, sequence uint64, items ...payment) (collections.Span, error)
	AppendIf(ctx context.Context, next uint64, items ...payment) (collections.Span, bool, error)
	Trim(ctx context.Context, before collections.Position) error
	LastSequence(ctx context.Context, source string) (uint64, bool, error)
	Read(ctx context.Context, from, to collections.Position) iter.Seq2[paymentItem, error]
	Tail(ctx context.Context, from collections.Position) iter.Seq2[paymentItem, error]
	Resolve(context.Context, collections.Position) (collections.Position, uint64, error)
	Info(context.Context) (collections.LogInfo, error)
	SetRetention(context.Context, ...collections.Option) error
	Cursor(name string) *collections.Cursor[payment]
	Workers(name string, opts ...collections.WorkersOption) *collections.Workers[payment]
	Close() error
}

// logCluster has the voters of a log on its first three nodes.
type logCluster struct {
	*testnet.Sim
	t       *testing.T
	clients bool
	opts    []collections.Option
	voters  []*collections.Log[payment]
}

func openPayments(t *testing.T, node *mosaik.Network, opts ...collections.Option) *collections.Log[payment] {
	t.Helper()
	return mustOpen[*collections.Log[payment]](t)(collections.NewLog[payment](node, "payments", opts...))
}

// withLog runs a test twice: with observer replicas and with clients as the handles that add returns.
func withLog(t *testing.T, do func(t *testing.T, c *logCluster), opts ...collections.Option) {
	t.Parallel()
	for _, kind := range []string{"replica", "client"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
				c := &logCluster{Sim: net, t: t, clients: kind == "client", opts: append(slices.Clip(opts), collections.ExpectMembers(3))}
				for i := range 3 {
					c.voters = append(c.voters, must(collections.NewLog[payment](net.Node(i), "payments", c.opts...)))
				}
				net.WaitFor("three voters", func() bool { return c.voters[0].Status().Group.Voters == 3 })
				do(t, c)
			})
		})
	}
}

// add starts a node and opens the log on it.
func (c *logCluster) add() paymentLog {
	node := c.Add()
	c.DiscoverAll(c.t.Context())
	if c.clients {
		l := must(collections.DefineLog[payment]("payments", c.opts...).Client(node))
		c.t.Cleanup(func() { l.Close() })
		checkNoError(c.t, l.When().Online(c.t.Context()))
		return l
	}
	return openPayments(c.t, node, append(slices.Clip(c.opts), collections.Observer())...)
}

func (c *logCluster) leader() int {
	i := -1
	c.WaitFor("a leader", func() bool {
		for _, up := range c.Up() {
			if up < 3 && c.voters[up].Status().Group.Leader == c.Node(up).ID() {
				i = up
			}
		}
		return i >= 0
	})
	return i
}

// payments returns the payments with the numbers from first to last.
func payments(first, last, pad int) (all []payment) {
	for n := first; n <= last; n++ {
		all = append(all, payment{N: n, Pad: strings.Repeat("x", pad)})
	}
	return all
}

// appendPayments appends payments whose numbers must equal their offsets, in batches of ten.
func appendPayments(t *testing.T, l paymentLog, first, last, pad int) {
	t.Helper()
	for batch := range slices.Chunk(payments(first, last, pad), 10) {
		want := collections.Span{First: uint64(batch[0].N), Last: uint64(batch[len(batch)-1].N)}
		if span, err := l.Append(t.Context(), batch...); err != nil || span != want {
			t.Fatalf("Append returned %v, %v, want %v", span, err, want)
		}
	}
}

// describeItems returns up to limit items and errors as text, such as "lost 3, 4-9". Numbers must equal offsets.
func describeItems(items iter.Seq2[paymentItem, error], limit int) string {
	var parts []string
	var first, last uint64
	for item, err := range items {
		loss, trimmed := errors.AsType[*collections.TrimmedError](err)
		switch {
		case trimmed:
			parts, first = append(parts, fmt.Sprint("lost ", loss.Lost)), 0
		case err != nil:
			parts, first = append(parts, err.Error()), 0
		case uint64(item.Value.N) != item.Offset:
			parts, first = append(parts, fmt.Sprintf("%d at %d", item.Value.N, item.Offset)), 0
		case first != 0 && item.Offset == last+1:
			parts[len(parts)-1] = fmt.Sprintf("%d-%d", first, item.Offset)
		default:
			parts, first = append(parts, fmt.Sprint(item.Offset)), item.Offset
		}
		last, limit = item.Offset, limit-1
		if limit == 0 {
			break
		}
	}
	return strings.Join(parts, ", ")
}

func checkRead(t *testing.T, l paymentLog, from, to collections.Position, want string) {
	t.Helper()
	if got := describeItems(l.Read(t.Context(), from, to), -1); got != want {
		t.Errorf("Read from %v to %v returned %q, want %q", from, to, got, want)
	}
}

func lastError(items iter.Seq2[paymentItem, error]) (last error) {
	for _, last = range items {
	}
	return last
}

func TestLogPositions(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	withLog(t, func(t *testing.T, c *logCluster) {
		l, oldest, next, at := c.add(), collections.Oldest(), collections.Next(), collections.AtOffset
		checkRead(t, l, oldest, next, "")
		appendPayments(t, l, 1, 300, 1000) // several parts
		time.Sleep(time.Second)
		appendPayments(t, c.voters[1], 301, 400, 1000)
		var item301 paymentItem
		for item301 = range l.Read(t.Context(), at(301), at(302)) {
		}
		checkRead(t, l, oldest, next, "1-400")
		checkRead(t, l, at(0), at(3), "1-2")
		checkRead(t, l, at(125), at(1000), "125-400")
		checkRead(t, l, at(9), at(9), "")
		checkRead(t, l, at(500), next, "")
		checkRead(t, l, next, oldest, "")
		checkRead(t, l, collections.AtTime(item301.Time), next, "301-400")
		checkRead(t, l, collections.AtTime(time.Time{}), collections.AtTime(item301.Time), "1-300")
		checkRead(t, l, collections.AtTime(item301.Time.AddDate(1000, 0, 0)), next, "")
		checkRead(t, l, must(collections.ParsePosition(item301.Resume().String())), at(304), "302-303")

		if span, err := l.Append(t.Context()); err != nil || span.First != 401 || span.Len() != 0 {
			t.Errorf("an empty append returned %v, %v", span, err)
		}
		if _, err := l.Append(t.Context(), payments(1, 2, collections.MaxAppendBytes/2)...); !errors.Is(err, groups.ErrTooLarge) {
			t.Errorf("a large append returned %v", err)
		}
		must(l.AppendFrom(t.Context(), strings.Repeat("s", 1024), 1, payments(401, 401, collections.MaxAppendBytes-16)...))
		checkRead(t, l, at(400), next, "400-401")
	}, collections.KeepBytes(2*collections.MaxAppendBytes))
}

func TestParsePosition(t *testing.T) {
	noon := collections.AtTime(time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC))
	for text, want := range map[string]collections.Position{
		"oldest": {}, " Next\n": collections.Next(), "007": collections.AtOffset(7), "0": collections.AtOffset(1),
		"2026-01-02T12:00:00Z": noon, "2026-01-02 13:00:00+01:00": noon,
	} {
		if got, err := collections.ParsePosition(text); err != nil || got != want || must(collections.ParsePosition(got.String())) != want {
			t.Errorf("%q is %v, %v, want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "-1", "1.5", "7@", "7@xyz", "7@ffffffffffffffff", "2026-01-02", "99999999999999999999"} {
		if got, err := collections.ParsePosition(text); err == nil {
			t.Errorf("%q is %v, want an error", text, got)
		}
	}
}

// A read up to Next includes every acknowledged item, even on a node that replication has not reached yet.
func TestLogEndIsLinearizable(t *testing.T) {
	withLog(t, func(t *testing.T, c *logCluster) {
		l, leader := c.add(), c.leader()
		for i := range c.Len() {
			if i != leader && i != (leader+1)%3 {
				c.SetLink(leader, i, testnet.Link{Delay: 100 * time.Millisecond})
			}
		}
		for n := 1; n <= 5; n++ {
			appendPayments(t, c.voters[leader], n, n, 0)
			checkRead(t, l, collections.AtOffset(uint64(n)), collections.Next(), fmt.Sprint(n))
		}
	})
}

func TestLogTailAndAppendFromSurviveFailover(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	withLog(t, func(t *testing.T, c *logCluster) {
		writer, reader := c.add(), c.add()
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() {
			if got := describeItems(reader.Tail(t.Context(), collections.Oldest()), 60); got != "1-60" {
				t.Errorf("Tail returned %q", got)
			}
		})
		wg.Go(func() {
			for n := 1; n <= 60; {
				ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
				span, err := writer.AppendFrom(ctx, "file", uint64(n), payment{N: n})
				cancel()
				if err == nil && span.First != uint64(n) {
					t.Errorf("sequence number %d has the span %v", n, span)
				}
				time.Sleep(50 * time.Millisecond)
				if err == nil {
					n++
				}
			}
		})
		time.Sleep(time.Second)
		c.Isolate(3, 4)
		time.Sleep(30 * time.Second) // longer than any call waits for a leader
		c.Heal()
		c.WaitFor("appends to continue", func() bool { return c.voters[0].Len() > 30 })
		c.PowerOff(c.leader())
		wg.Wait()
		if span, err := reader.AppendFrom(t.Context(), "file", 7, payment{}); err != nil || span != (collections.Span{}) {
			t.Errorf("an old sequence number returned %v, %v", span, err)
		}
		if last, ok, err := reader.LastSequence(t.Context(), "file"); last != 60 || !ok || err != nil {
			t.Errorf("LastSequence returned %v, %v, %v", last, ok, err)
		}
		checkRead(t, reader, collections.Oldest(), collections.Next(), "1-60")
	})
}

// A stale read needs no quorum.
func TestLogStaleRead(t *testing.T) {
	withLog(t, func(t *testing.T, c *logCluster) {
		l := c.add()
		appendPayments(t, l, 1, 5, 0)
		time.Sleep(time.Second)
		c.Partition([]int{0, 3}, []int{1}, []int{2})
		time.Sleep(10 * time.Second)
		if got := describeItems(l.Read(collections.WithStaleReads(t.Context()), collections.Oldest(), collections.Next()), -1); got != "1-5" {
			t.Errorf("the stale read returned %q", got)
		}
		if err := lastError(l.Read(t.Context(), collections.Oldest(), collections.Next())); !errors.Is(err, groups.ErrOffline) {
			t.Errorf("the linearizable read returned %v", err)
		}
	})
}

func TestLogTailEnds(t *testing.T) {
	withLog(t, func(t *testing.T, c *logCluster) {
		l := c.add()
		ctx, cancel := context.WithTimeout(t.Context(), 12*time.Second)
		defer cancel()
		if err := lastError(l.Tail(ctx, collections.Next())); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("after its deadline, Tail returned %v", err)
		}
		var closing sync.WaitGroup
		defer closing.Wait()
		closing.Go(func() {
			time.Sleep(time.Second)
			l.Close()
		})
		if err := lastError(l.Tail(t.Context(), collections.Next())); !errors.Is(err, collections.ErrClosed) {
			t.Errorf("after Close, Tail returned %v", err)
		}
	})
}

func TestLogRetention(t *testing.T) {
	withLog(t, func(t *testing.T, c *logCluster) {
		l, next := c.add(), collections.Next()
		appendPayments(t, l, 1, 200, 1000)
		info := must(l.Info(t.Context()))
		if info.Bytes > 64<<10 || info.Bytes < 56<<10 || info.Next != 201 || info.KeepBytes != 64<<10 {
			t.Fatalf("the log is %+v", info)
		}
		rest := fmt.Sprintf("%d-200", info.Oldest)
		checkRead(t, l, collections.Oldest(), next, rest)
		checkRead(t, l, collections.AtOffset(11), next, fmt.Sprintf("lost %d, %s", info.Oldest-11, rest))
		checkRead(t, l, collections.AtOffset(11), collections.AtOffset(15), "lost 4")
		checkRead(t, l, collections.AtTime(time.Time{}), next, fmt.Sprintf("lost %d, %s", info.Oldest-1, rest))

		checkNoError(t, l.SetRetention(t.Context(), collections.KeepFor(16*time.Second)))
		time.Sleep(14 * time.Second)
		appendPayments(t, l, 201, 202, 0)
		time.Sleep(time.Second)
		appendPayments(t, l, 203, 204, 0)
		time.Sleep(15500 * time.Millisecond) // the four items share a part
		checkRead(t, l, collections.AtOffset(200), next, "lost 3, 203-204")
		if n := c.voters[0].Len(); n != 2 {
			t.Errorf("Len is %d", n)
		}
		c.WaitFor("an idle log to free its space", func() bool { return c.voters[0].Status().Size == 0 })
		if info := must(l.Info(t.Context())); info.Oldest != 205 || info.KeepBytes != 64<<10 || info.KeepFor != 16*time.Second {
			t.Errorf("the log is %+v", info)
		}
	}, collections.KeepBytes(64<<10))
}

// A new member gets the parts with a snapshot, and a backup holds the parts, the cursors and the sources.
func TestLogSnapshotAndBackup(t *testing.T) {
	t.Parallel()
	withNet(t, 3, func(t *testing.T, net *testnet.Net) {
		short := collections.WithGroup(groups.WithRetention(groups.Retention{Keep: 1, MaxEntries: 4}))
		first := openPayments(t, net.Node(0), short, collections.KeepBytes(1<<20))
		appendPayments(t, first, 1, 400, 1000)
		must(first.AppendFrom(t.Context(), "file", 9, payment{N: 401}))
		checkNoError(t, first.Cursor("audit").Seek(t.Context(), collections.AtOffset(399)))
		second := openPayments(t, net.Node(1), short)
		checkRead(t, second, collections.Oldest(), collections.Next(), "1-401")

		var backup bytes.Buffer
		must(second.Backup(t.Context(), &backup))
		appendPayments(t, first, 402, 402, 0)
		seen, _, err := first.Resolve(t.Context(), collections.Next())
		checkNoError(t, err)
		source := groups.BackupFrom(func(context.Context) (io.ReadCloser, error) { return io.NopCloser(&backup), nil })
		restored := mustOpen[*collections.Log[payment]](t)(collections.NewLog[payment](net.Node(2), "restored", collections.WithGroup(groups.StartFrom(source))))
		must(restored.AppendFrom(t.Context(), "file", 9, payment{}))
		checkRead(t, restored, collections.Oldest(), collections.Next(), "1-401")
		if got := describeItems(restored.Cursor("audit").Tail(t.Context()), 3); got != "399-401" {
			t.Errorf("the cursor returned %q", got)
		}
		for range 2 { // before and after another item has taken offset 402
			if err := lastError(restored.Tail(t.Context(), seen)); !errors.Is(err, collections.ErrHistoryChanged) {
				t.Errorf("Tail from an item that the backup lacks returned %v", err)
			}
			if err := lastError(restored.Read(t.Context(), seen, collections.Next())); !errors.Is(err, collections.ErrHistoryChanged) {
				t.Errorf("Read from an item that the backup lacks returned %v", err)
			}
			must(restored.Append(t.Context(), payment{}))
		}
	})
}

// Without ExpectMembers, two sides of a partition bootstrap the log. MergeRepropose keeps the items of both, and a reader on the
// losing side learns that its offsets have changed.
func TestLogMerge(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		net.Isolate(1)
		time.Sleep(10 * time.Second)
		var logs [2]*collections.Log[payment]
		var seen [2]collections.Position
		for i := range logs {
			logs[i] = openPayments(t, net.Node(i), collections.WithGroup(groups.BootstrapAlone(), groups.MergeRepropose()))
			must(logs[i].Append(t.Context(), payment{N: i}))
			seen[i], _, _ = logs[i].Resolve(t.Context(), collections.Next())
		}
		net.Heal()
		net.WaitFor("the merge", func() bool { return logs[0].Len() == 2 && logs[1].Len() == 2 })
		changed := 0
		for i, l := range logs {
			if errors.Is(lastError(l.Read(t.Context(), seen[i], collections.Next())), collections.ErrHistoryChanged) {
				changed++
			}
		}
		if changed != 1 {
			t.Errorf("%d readers saw another history, want 1", changed)
		}
	})
}

// narrowPayment is a version of payment that cannot hold every amount.
type narrowPayment struct{ N int8 }

func TestLogTypeEvolution(t *testing.T) {
	t.Parallel()
	withNet(t, 3, func(t *testing.T, net *testnet.Net) {
		server := must(collections.NewLog[collections.JSON](net.Node(0), "payments", collections.Voter()))
		wide := openPayments(t, net.Node(1))
		must(wide.Append(t.Context(), payment{N: 1}, payment{N: 1000}))
		l := mustOpen[*collections.Log[narrowPayment]](t)(collections.NewLog[narrowPayment](net.Node(2), "payments"))
		must(l.Append(t.Context(), narrowPayment{3}))
		checkNoError(t, server.Strong(t.Context()))
		must(server.Append(t.Context(), `{"N": 4}`))
		var got []string
		for item, err := range l.Read(t.Context(), collections.Oldest(), collections.Next()) {
			got = append(got, fmt.Sprint(item.Offset, item.Value, errors.Is(err, collections.ErrUndecodable)))
		}
		for item := range server.Read(t.Context(), collections.AtOffset(2), collections.AtOffset(4)) {
			got = append(got, string(item.Value))
		}
		want := []string{"1 {1} false", "2 {0} true", "3 {3} false", "4 {4} false", `{"Account":"","N":1000,"Pad":""}`, `{"N":3}`}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
		wrong := must(collections.NewLog[string](net.Add(), "payments", collections.Observer()))
		net.DiscoverAll(t.Context())
		if _, err := wrong.Append(t.Context(), "x"); !errors.Is(err, collections.ErrTypeMismatch) {
			t.Errorf("an append with another type returned %v", err)
		}
	})
}
