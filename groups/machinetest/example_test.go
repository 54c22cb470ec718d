package machinetest_test

import (
	"encoding/json"
	"fmt"
	"io"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/machinetest"
	"github.com/mosaik-go/mosaik/id"
)

// Invoices is a state machine that gives each order an invoice number.
type Invoices struct {
	Numbers map[string]int
	last    int // the mistake: encoding/json omits unexported fields
}

func NewInvoices() *Invoices { return &Invoices{Numbers: make(map[string]int)} }

func (*Invoices) Signature() id.ID            { return id.Of("example invoices v1") }
func (m *Invoices) Query(order string) int    { return m.Numbers[order] }
func (m *Invoices) Restore(r io.Reader) error { return json.NewDecoder(r).Decode(m) }

func (m *Invoices) Apply(_ groups.ApplyContext, order string) int {
	m.last++
	m.Numbers[order] = m.last
	return m.last
}

func (m *Invoices) Snapshot() (groups.View, error) {
	data, err := json.Marshal(m)
	return groups.BytesView(data), err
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
