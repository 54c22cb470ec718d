package collections_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"maps"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
)

// check exits if err is not nil.
func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// printLog prints all items of a log.
func printLog[T any](l *collections.Log[T]) {
	for item, err := range l.Read(context.Background(), collections.Oldest(), collections.Next()) {
		check(err)
		fmt.Println(item.Offset, item.Value)
	}
}

func ExampleNewLog() {
	ctx := context.Background()
	net, fastBootstrap := exampleNode("example log")
	defer net.Close()
	visits := must(collections.NewLog[string](net, "visits", collections.KeepFor(24*time.Hour), fastBootstrap))

	span := must(visits.Append(ctx, "home", "prices", "checkout"))
	for item, err := range visits.Read(ctx, collections.AtOffset(span.First+1), collections.Next()) {
		check(err)
		fmt.Println(item.Offset, item.Value)
	}
	// Output:
	// 2 prices
	// 3 checkout
}

func ExampleWorkers_RunPool() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	net, fastBootstrap := exampleNode("example workers")
	defer net.Close()
	type Fill struct {
		Account string
		Amount  int
	}
	fills := must(collections.NewLog[Fill](net, "fills", fastBootstrap))
	must(fills.Append(ctx, Fill{"ann", 10}, Fill{"ann", -3}))

	settlement := fills.Workers("settlement", collections.OrderBy("Account"))
	check(settlement.RunPool(ctx, collections.Pool{Workers: 8}, func(ctx context.Context, job *collections.LogJob[Fill]) error {
		fmt.Println(job.Item().Value)
		if job.Item().Offset == 2 {
			stop() // the pool drains
		}
		return nil
	}))
	// Output:
	// {ann 10}
	// {ann -3}
}

// The first attempt fails after its write, and the second attempt does not repeat that write.
func ExampleStep_workerGroup() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	net, fastBootstrap := exampleNode("example exactly once")
	defer net.Close()
	fills := must(collections.NewLog[int](net, "fills", fastBootstrap))
	fees := must(collections.NewMap[string, int](net, "fees", fastBootstrap))
	must(fills.Append(ctx, 5))

	check(fills.Workers("settlement").RunPool(ctx, collections.Pool{Workers: 8}, func(ctx context.Context, job *collections.LogJob[int]) error {
		fee, err := fees.Add(collections.Step(ctx, "fee"), "total", job.Item().Value)
		if err != nil {
			return err
		}
		fmt.Println(fee.Value, fee.Duplicate)
		if !fee.Duplicate {
			return collections.Snooze(0)
		}
		stop()
		return nil
	}))
	// Output:
	// 5 false
	// 5 true
}

// The line number is the sequence number, so an interrupted import can start again from the first line.
func ExampleLog_fileToLog() {
	ctx := context.Background()
	net, fastBootstrap := exampleNode("example file to log")
	defer net.Close()
	lines := must(collections.NewLog[string](net, "lines", fastBootstrap))

	for _, content := range []string{"a\nb\n", "a\nb\nc\n"} { // the first run stops early
		file := bufio.NewScanner(strings.NewReader(content))
		for n := uint64(1); file.Scan(); n++ {
			must(lines.Append(collections.WithSequenceAfter(ctx, "orders.csv", n-1, n), file.Text()))
		}
	}
	printLog(lines)
	// Output:
	// 1 a
	// 2 b
	// 3 c
}

// The first run fails before its commit. The second run receives both lines, but appends only the output of the new line.
func ExampleLog_logToLog() {
	ctx := context.Background()
	net, fastBootstrap := exampleNode("example log to log")
	defer net.Close()
	lines := must(collections.NewLog[string](net, "lines", fastBootstrap))
	words := must(collections.NewLog[string](net, "words", fastBootstrap))

	split := func(ctx context.Context, batch []collections.Item[string]) error {
		var output []string
		for _, line := range batch {
			output = append(output, strings.Fields(line.Value)...)
		}
		_, err := words.Append(collections.Step(ctx, "words"), output...)
		return err
	}
	for _, line := range []string{"to be", "or not"} {
		runUntilCrash(lines.Cursor("split"), must(lines.Append(ctx, line)).Last, split)
	}
	printLog(words)
	// Output:
	// 1 to
	// 2 be
	// 3 or
	// 4 not
}

// runUntilCrash runs a stage until it has handled an offset, and ends it before the commit.
func runUntilCrash[T any](cursor *collections.Cursor[T], offset uint64, handle func(context.Context, []collections.Item[T]) error) {
	crash := errors.New("crash")
	err := cursor.Run(context.Background(), func(ctx context.Context, batch []collections.Item[T]) error {
		if err := handle(ctx, batch); err != nil || batch[len(batch)-1].Offset < offset {
			return err
		}
		return crash
	})
	if err != crash {
		log.Fatal(err)
	}
}

// One atomic write counts all visits of a batch.
func ExampleLog_logToMap() {
	ctx := context.Background()
	net, fastBootstrap := exampleNode("example log to map")
	defer net.Close()
	visits := must(collections.NewLog[string](net, "visits", fastBootstrap))
	counts := must(collections.NewMap[string, int](net, "counts", fastBootstrap))

	count := func(ctx context.Context, batch []collections.Item[string]) error {
		pages := make(map[string]int)
		for _, visit := range batch {
			pages[visit.Value]++
		}
		_, err := counts.Apply(collections.Step(ctx, "count"), collections.MapWrite[string, int]{Add: pages})
		return err
	}
	for range 2 {
		runUntilCrash(visits.Cursor("count"), must(visits.Append(ctx, "home", "home")).Last, count)
	}
	fmt.Println(counts.Get("home"))
	// Output: 4 true
}

// position identifies an item of a log. Time is in Unix milliseconds.
type position struct {
	Time   int64
	Offset uint64
}

// before orders by time first, because a log that was restored or recreated uses its offsets again.
func (p position) before(q position) bool {
	return p.Time < q.Time || p.Time == q.Time && p.Offset < q.Offset
}

type deposit struct {
	At     position
	Amount int
}

// ledger is a state machine that turns deposits into balances.
type ledger struct {
	balance int
	// last is the position of the latest deposit, and output holds the balance after each deposit that may be uncommitted.
	last   position
	output map[position]int
}

func newLedger() *ledger { return &ledger{output: make(map[position]int)} }

func (*ledger) Signature() id.ID     { return id.Of("ledger v2") }
func (*ledger) Query(struct{}) []int { return nil }

// Apply applies each deposit once. It repeats the output that a crashed reader may not have appended.
func (l *ledger) Apply(_ groups.ApplyContext, batch []deposit) (output []int) {
	maps.DeleteFunc(l.output, func(at position, _ int) bool { return len(batch) > 0 && at.before(batch[0].At) })
	for _, d := range batch {
		if l.last.before(d.At) {
			l.balance += d.Amount
			l.last, l.output[d.At] = d.At, l.balance
		}
		if balance, ok := l.output[d.At]; ok {
			output = append(output, balance)
		}
	}
	return output
}

// bookDeposits returns the handler that passes deposits to a ledger and appends its output.
func bookDeposits(engine *groups.Group[[]deposit, struct{}, []int], balances *collections.Log[int]) func(context.Context, []collections.Item[int]) error {
	return func(ctx context.Context, batch []collections.Item[int]) error {
		var deposits []deposit
		for _, item := range batch {
			deposits = append(deposits, deposit{position{item.Time.UnixMilli(), item.Offset}, item.Value})
		}
		output, err := engine.Execute(ctx, deposits)
		if err == nil {
			_, err = balances.Append(collections.Step(ctx, "balances"), output.Value...)
		}
		return err
	}
}

func ExampleLog_logToStateMachineToLog() {
	ctx := context.Background()
	net, fastBootstrap := exampleNode("example log to state machine")
	defer net.Close()
	amounts := must(collections.NewLog[int](net, "deposits", fastBootstrap))
	balances := must(collections.NewLog[int](net, "balances", fastBootstrap))
	engine := must(groups.Join(net, groups.KeyFrom("a long secret"), newLedger,
		groups.WithConsensus(groups.Consensus{BootstrapDelay: 100 * time.Millisecond})))

	book := bookDeposits(engine, balances)
	runUntilCrash(amounts.Cursor("ledger"), must(amounts.Append(ctx, 10, 5)).Last, book)
	runUntilCrash(amounts.Cursor("ledger"), must(amounts.Append(ctx, 1)).Last, book)
	printLog(balances)
	// Output:
	// 1 10
	// 2 15
	// 3 16
}
