package machinetest_test

import (
	"fmt"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/machinetest"
	"github.com/mosaik-go/mosaik/id"
)

// Invoices is a state machine that gives each order an invoice number.
type Invoices struct {
	groups.Snapshots
	numbers map[string]int
	last    int
}

func NewInvoices() *Invoices {
	m := &Invoices{numbers: make(map[string]int)}
	m.Snapshots = groups.SnapshotsOf(&m.numbers) // the mistake: last is part of the state too
	return m
}

func (*Invoices) Signature() id.ID         { return id.Of("example invoices v1") }
func (m *Invoices) Query(order string) int { return m.numbers[order] }

func (m *Invoices) Apply(_ groups.ApplyContext, order string) int {
	m.last++
	m.numbers[order] = m.last
	return m.last
}

// Check finds a field that the snapshot omits. A test would call it inside synctest.Test, and pass the error to t.Fatal.
func ExampleCheck() {
	orders := []string{"tea", "milk", "rice"}
	fmt.Println(machinetest.Check(NewInvoices, orders, orders))
	// Output:
	// machinetest: command 2 ("milk"): the result of Apply differs between two instances
	//   got:  1
	//   want: 2
	//   the instance was restored from a snapshot taken after command 1
	//   likely cause: the snapshot omits state, such as an unexported field, or Restore does not rebuild the state exactly
}
