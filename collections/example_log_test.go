package collections_test

import (
	"bufio"
	"context"
	"fmt"
	"log"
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
func ExampleLogJob_ExactlyOnce() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	net, fastBootstrap := exampleNode("example exactly once")
	defer net.Close()
	fills := must(collections.NewLog[int](net, "fills", fastBootstrap))
	fees := must(collections.NewMap[string, int](net, "fees", fastBootstrap))
	must(fills.Append(ctx, 5))

	check(fills.Workers("settlement").RunPool(ctx, collections.Pool{Workers: 8}, func(ctx context.Context, job *collections.LogJob[int]) error {
		fee, err := fees.Add(job.ExactlyOnce(ctx, "fee"), "total", job.Item().Value)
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

// The input's offset is the sequence number of its output, so an item that is delivered again appends nothing.
func ExampleLog_logToLog() {
	ctx := context.Background()
	net, fastBootstrap := exampleNode("example log to log")
	defer net.Close()
	lines := must(collections.NewLog[string](net, "lines", fastBootstrap))
	words := must(collections.NewLog[string](net, "words", fastBootstrap))
	must(lines.Append(ctx, "to be", "or not"))

	for _, crashAt := range []uint64{1, 2} { // each run stops before a commit
		cursor := lines.Cursor("split")
		for line, err := range cursor.Tail(ctx) {
			check(err)
			must(words.AppendFrom(ctx, "lines", line.Offset, strings.Fields(line.Value)...))
			if line.Offset == crashAt {
				break
			}
			check(cursor.Commit(ctx, line))
		}
	}
	printLog(words)
	// Output:
	// 1 to
	// 2 be
	// 3 or
	// 4 not
}

// The map remembers which offsets it has applied, so it is also the place from which a reader resumes.
func ExampleLog_logToMap() {
	ctx := context.Background()
	net, fastBootstrap := exampleNode("example log to map")
	defer net.Close()
	visits := must(collections.NewLog[string](net, "visits", fastBootstrap))
	counts := must(collections.NewMap[string, int](net, "counts", fastBootstrap))

	for range 2 {
		must(visits.Append(ctx, "home", "home"))
		last, _, err := counts.LastSequence(ctx, "visits")
		check(err)
		for visit, err := range visits.Read(ctx, collections.AtOffset(last+1), collections.Next()) {
			check(err)
			must(counts.Add(collections.WithSequenceAfter(ctx, "visits", visit.Offset-1, visit.Offset), visit.Value, 1))
		}
	}
	fmt.Println(counts.Get("home"))
	// Output: 4 true
}

// ledger is a state machine that turns deposits into balances.
type ledger struct {
	balance int
	// offset identifies the latest deposit, and output is what that deposit produced.
	offset uint64
	output []int
}

type deposit struct {
	Offset uint64
	Amount int
}

func (*ledger) Signature() id.ID     { return id.Of("ledger v1") }
func (*ledger) Query(struct{}) []int { return nil }

// Apply applies each offset once. It repeats the latest output, which a crashed reader may not have appended.
func (l *ledger) Apply(_ groups.ApplyContext, d deposit) []int {
	if d.Offset > l.offset {
		l.balance += d.Amount
		l.offset, l.output = d.Offset, []int{l.balance}
	}
	if d.Offset < l.offset {
		return nil
	}
	return l.output
}

func ExampleLog_logToStateMachineToLog() {
	ctx := context.Background()
	net, fastBootstrap := exampleNode("example log to state machine")
	defer net.Close()
	deposits := must(collections.NewLog[int](net, "deposits", fastBootstrap))
	balances := must(collections.NewLog[int](net, "balances", fastBootstrap))
	engine := must(groups.Join(net, groups.KeyFrom("a long secret"), func() *ledger { return new(ledger) },
		groups.WithConsensus(groups.Consensus{BootstrapDelay: 100 * time.Millisecond})))
	must(deposits.Append(ctx, 10, 5, 1))

	for _, crashAt := range []uint64{2, 0} { // the first run stops between the two writes
		cursor := deposits.Cursor("ledger")
		for item, err := range cursor.Tail(ctx) {
			check(err)
			output := must(engine.Execute(ctx, deposit{item.Offset, item.Value})).Value
			if item.Offset == crashAt {
				break
			}
			must(balances.AppendFrom(ctx, "ledger", item.Offset, output...))
			check(cursor.Commit(ctx, item))
			if item.Offset == 3 {
				break
			}
		}
	}
	printLog(balances)
	// Output:
	// 1 10
	// 2 15
	// 3 16
}
