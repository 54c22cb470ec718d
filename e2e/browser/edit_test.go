package browser

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
)

// openNode opens a node in a network that is private to the test.
func openNode(t *testing.T) *mosaik.Network {
	t.Helper()
	net, err := mosaik.New(t.Context(), t.Name())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { net.Close() })
	return net
}

// click clicks the button with the given accessible name.
func (t *tab) click(label string) {
	t.t.Helper()
	t.wait("the button "+label, clicked(enabledButton("body", label)))
}

// enabledButton returns an expression for the button with an accessible name below the element that a selector matches.
func enabledButton(selector, label string) string {
	return fmt.Sprintf("[...document.querySelectorAll('%s button')].find((b) => !b.ariaDisabled && (b.ariaLabel ?? b.textContent) === %q)", selector, label)
}

// clicked returns an expression that clicks an element, and is false if the element does not exist.
func clicked(element string) string {
	return "((e) => e && !e.click())(" + element + ")"
}

// fill calls String.replace with the given JavaScript arguments on the open editor's value, and saves the result.
func (t *tab) fill(change string) {
	t.t.Helper()
	t.wait("the field", "document.activeElement.matches('.edit textarea')")
	t.eval(fmt.Sprintf("{ const e = document.activeElement; e.value = e.value.replace(%s); e.oninput({ target: e }); }", change), nil)
	t.press("Enter")
}

// Editing a value preserves line breaks and integers that JavaScript would round, and detects a concurrent change.
func TestEditPreservesValue(t *testing.T) {
	browser := openBrowser(t)
	net := openNode(t)
	invoices, err := collections.NewMap[uint64, invoice](net, "invoices")
	if err != nil {
		t.Fatal(err)
	}
	for _, k := range []uint64{math.MaxUint64, math.MaxUint64 - 1} {
		if _, err := invoices.Put(t.Context(), k, invoice{ID: k, Lines: []string{"rent"}}); err != nil {
			t.Fatal(err)
		}
	}
	text, err := collections.NewCell[string](net, "text")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := text.Store(t.Context(), "one\ntwo"); err != nil {
		t.Fatal(err)
	}
	server := servePage(t, t.Name(), "127.0.0.1:0")
	page := browser.open(server + "#/collections/map/invoices")
	page.click("Edit 18446744073709551614")
	page.fill(`"rent", "food"`)
	page.wait("the new value", "document.querySelector('tbody').textContent.includes('food')")
	if v, _ := invoices.Get(math.MaxUint64 - 1); v.ID != math.MaxUint64-1 || v.Lines[0] != "food" {
		t.Errorf("got %+v", v)
	}
	page.eval("location.hash = '#/collections/cell/text'", nil)
	page.click("Edit ")
	page.wait("both lines", "document.activeElement.value === 'one\\ntwo'")
	if _, err := text.Store(t.Context(), "one\nthree"); err != nil { // another user
		t.Fatal(err)
	}
	page.fill(`"one", "1"`)
	page.wait("that the value has changed", "document.querySelector('.refused')?.textContent.includes('changed elsewhere')")
	if v, _ := text.Load(); v != "one\nthree" {
		t.Errorf("got %q", v)
	}
	page.click("Overwrite")
	page.wait("the new value", "document.querySelector('.value')?.textContent === '1\\ntwo'")
	for _, pageErr := range page.takeErrors() {
		t.Log(pageErr) // The browser logs every error response.
	}
}

// edit changes the value of a key as fill does, and waits until the editor has closed.
func (t *tab) edit(key, change string) {
	t.t.Helper()
	t.click("Edit " + key)
	t.fill(change)
	t.wait("the saved value of "+key, "!document.querySelector('.edit')")
}

// Saving what was shown changes nothing, and an edit changes only the edited characters.
func TestEditKeepsType(t *testing.T) {
	c := openConsole(t)
	m := must(collections.NewMap[string, any](c.net, "m"))
	texts := []string{"1.10", "12e4", "false", "", `"1"`, `{"a": 1}`, "1\r\n2", "[main]\nx=1", "\ufeff 1\n"}
	for i, text := range texts {
		must(m.Put(t.Context(), fmt.Sprint(i), text))
	}
	page := c.signIn("collections/map/m", "write:*")
	for i, text := range texts {
		key := fmt.Sprint(i)
		for _, digit := range []string{"1", "7"} {
			page.edit(key, fmt.Sprintf(`"1", %q`, digit))
			if got, _ := m.Get(key); got != strings.Replace(text, "1", digit, 1) {
				t.Errorf("replacing 1 with %s in %q: got %#v", digit, text, got)
			}
		}
	}
	page.click("Edit 2")
	page.wait("the editor", "document.querySelector('.edit')")
	page.photograph("editor")
	page.expectClean()
	page.eval("document.querySelector('.edit input').click()", nil)
	page.click("Save")
	page.wait("the saved value", "!document.querySelector('.edit')")
	if got, _ := m.Get("2"); got != false {
		t.Errorf("saving as JSON: got %#v, want false", got)
	}

	blobs := must(collections.NewMap[string, []byte](c.net, "blobs"))
	must(blobs.Put(t.Context(), "k", []byte{0, 0, 255}))
	page.eval("location.hash = '#/collections/map/blobs'", nil)
	page.edit("k", `"AAD/", "AQD/"`)
	if got, _ := blobs.Get("k"); string(got) != "\x01\x00\xff" {
		t.Errorf("editing bytes: got %q", got)
	}
}

func TestAddRejectsExistingKey(t *testing.T) {
	c := openConsole(t)
	m, set := must(collections.NewMap[string, string](c.net, "m")), must(collections.NewSet[string](c.net, "s"))
	must(m.Put(t.Context(), "k", "old"))
	must(set.Add(t.Context(), "k"))
	page := c.signIn("collections/map/m", "write:*")
	page.enter(".add [name=key]", "k")
	page.enter(".add [name=value]", "new")
	page.shows("The key “k” already exists")
	if got, _ := m.Get("k"); got != "old" {
		t.Errorf("got %q, want the old value", got)
	}
	page.enter(".add [name=key]", "other") // The form has kept the value.
	page.shows(`other\s+new`)

	page = c.signIn("collections/set/s", "write:*")
	page.enter(".add [name=key]", "k")
	page.shows("The element “k” already exists")
	page.enter(".add [name=key]", "other")
	page.wait("the new element", "document.querySelectorAll('tbody tr').length === 2")
}

// The second page of a list uses the list's positions.
func TestDeleteOnSecondPage(t *testing.T) {
	browser := openBrowser(t)
	net := openNode(t)
	list, err := collections.NewVec[int](net, "steps")
	if err != nil {
		t.Fatal(err)
	}
	all := make([]int, 150)
	for i := range all {
		all[i] = 1000 + i
	}
	if _, err := list.Extend(t.Context(), all...); err != nil {
		t.Fatal(err)
	}
	page := browser.open(servePage(t, t.Name(), "127.0.0.1:0") + "#/collections/vec/steps")
	page.click("Next →")
	page.click("Delete 120")
	page.answer("Delete")
	page.wait("that the element is gone", "document.querySelectorAll('tbody tr').length === 49")
	if got, _ := list.Get(120); got != 1121 || list.Len() != 149 {
		t.Errorf("the list has %d elements, with %d at position 120", list.Len(), got)
	}
}

// The user can filter for a failed job and retry it.
func TestRetryFailedJob(t *testing.T) {
	browser := openBrowser(t)
	net := openNode(t)
	if err := fillQueue(t.Context(), net); err != nil {
		t.Fatal(err)
	}
	page := browser.open(servePage(t, t.Name(), "127.0.0.1:0") + "#/collections/queue/mails")
	page.wait("all jobs", "document.querySelectorAll('tbody tr').length === 4")
	page.click("Failed")
	page.wait("the failed job", "document.querySelectorAll('tbody tr').length === 1 && document.querySelector('tbody').textContent.includes('failed after 1 attempt')")
	page.click("Retry to carl")
	page.wait("an empty list", "document.querySelector('main').textContent.includes('No failed jobs')")
	page.click("All")
	page.wait("that it is ready", "[...document.querySelectorAll('tbody tr')].some((r) => /to carl.*ready/.test(r.textContent))")
}
