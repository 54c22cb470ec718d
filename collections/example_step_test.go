package collections_test

import (
	"context"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/jobs"
)

type Payment struct {
	From, To string
	Amount   int
}

type Account struct {
	Balance  int
	Declined bool // the latest debit was declined
}

// pay moves money, unless that would overdraw an account.
func pay(ctx context.Context, accounts *collections.MapClient[string, Account], p Payment) error {
	debit, err := accounts.Update(collections.Step(ctx, "debit"), p.From, func(a Account, _ bool) (Account, bool) {
		a.Declined = a.Balance < p.Amount
		if !a.Declined {
			a.Balance -= p.Amount
		}
		return a, true
	})
	if err != nil || debit.Value.Declined {
		return err
	}
	_, err = accounts.Update(collections.Step(ctx, "credit"), p.To, func(a Account, _ bool) (Account, bool) {
		a.Balance += p.Amount
		return a, true
	})
	return err
}

// Each payment is retried once. The retry of the first finds too little money, but gets the outcome of its debit.
func ExampleStep_payment() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	net, fastBootstrap := exampleNode("example payment")
	defer net.Close()
	payments := must(jobs.Open[Payment](net, "payments", fastBootstrap))
	replica := must(collections.NewMap[string, Account](net, "accounts", fastBootstrap))
	accounts := must(collections.NewMapClient[string, Account](net, "accounts"))
	must(replica.Put(ctx, "ann", Account{Balance: 100}))
	for _, id := range []string{"p1", "p1", "p2"} {
		must(payments.Enqueue(ctx, Payment{From: "ann", To: "bob", Amount: 70}, jobs.UniqueFor(id, 24*time.Hour)))
	}

	retried := make(map[string]bool)
	calls := 0
	check(payments.Run(ctx, jobs.Pool{Workers: 1}, func(ctx context.Context, job *jobs.Job[Payment]) error {
		err := pay(ctx, accounts, job.Value())
		calls++
		if !retried[job.Key()] {
			retried[job.Key()] = true
			return jobs.Snooze(0) // simulates a crash
		}
		if calls == 4 {
			stop()
		}
		return err
	}))
	ann, _ := replica.Get("ann")
	bob, _ := replica.Get("bob")
	fmt.Println(ann.Balance, bob.Balance)
	// Output: 30 70
}

// The first attempt ends between its two writes. The second attempt gets the same invoice number.
func ExampleStep() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	net, fastBootstrap := exampleNode("example step")
	defer net.Close()
	orders := must(jobs.Open[string](net, "orders", fastBootstrap))
	counters := must(collections.NewMap[string, int](net, "counters", fastBootstrap))
	invoices := must(collections.NewMap[int, string](net, "invoices", fastBootstrap))
	must(orders.Enqueue(ctx, "a bicycle"))

	check(orders.Run(ctx, jobs.Pool{}, func(ctx context.Context, job *jobs.Job[string]) error {
		number, err := counters.Add(collections.Step(ctx, "number"), "invoice", 1)
		if err != nil {
			return err
		}
		fmt.Println("invoice", number.Value)
		if !number.Duplicate {
			return jobs.Snooze(0) // simulates a crash
		}
		_, err = invoices.Put(collections.Step(ctx, "store"), number.Value, job.Value())
		stop()
		return err
	}))
	fmt.Println(invoices.Get(1))
	// Output:
	// invoice 1
	// invoice 1
	// a bicycle true
}
