package versionstest

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// inBothEncodings runs f with a program that knows only the fields of Old, beside one that knows all. The map has binary values in one
// run, and JSON values in the other.
func inBothEncodings[Old, New any](t *testing.T, name string, f func(*lab, *collections.Map[string, Old], *collections.Map[string, New])) {
	simulate(t, name+"/binary", func(_ *testing.T, l *lab) { f(l, release[Old](l, 0), release[New](l, 0)) })
	simulate(t, name+"/JSON", func(_ *testing.T, l *lab) {
		must(release[any](l, 0).Put(l.ctx, "other", json.RawMessage("null")))
		f(l, release[Old](l, 0), release[New](l, 0))
	})
}

type (
	knownPart struct {
		Name string
		N    int
	}
	// taggedPart has a tag that identifies it, and that the writer does not know.
	taggedPart struct {
		Name string
		N    int
		Tag  int
	}
)

func (p taggedPart) known() knownPart { return knownPart{p.Name, p.N} }

func knownOf(parts []taggedPart) (known []knownPart) {
	for _, p := range parts {
		known = append(known, p.known())
	}
	return known
}

func hasRepeats(parts []taggedPart) bool {
	seen := map[knownPart]bool{}
	for _, p := range parts {
		seen[p.known()] = true
	}
	return len(seen) < len(parts)
}

// looksMoved reports whether modifications in place have given an element the unique content that another one had, in a place whose
// content was unique too. No content distinguishes that from a move.
func looksMoved(before, after []taggedPart) bool {
	count := func(parts []taggedPart, p taggedPart) int {
		return len(slices.DeleteFunc(knownOf(parts), func(k knownPart) bool { return k != p.known() }))
	}
	for i, p := range after {
		if p.known() != before[i].known() && count(before, p) == 1 && count(after, p) == 1 && count(before, before[i]) == 1 {
			return true
		}
	}
	return false
}

// change is what a program does to one element.
type change int

const (
	modification change = iota
	removal
	addition
	move
)

// sliceWriter draws slices and changes. Its elements either have unique names, or take their known fields from four combinations.
type sliceWriter struct {
	*rand.Rand
	uniqueNames bool
	names       int
}

func (w *sliceWriter) element() taggedPart {
	w.names++
	if w.uniqueNames {
		return taggedPart{Name: fmt.Sprint("n", w.names), N: w.IntN(3)}
	}
	return taggedPart{Name: fmt.Sprint("n", w.IntN(2)), N: w.IntN(2)}
}

func (w *sliceWriter) apply(c change, parts []taggedPart) []taggedPart {
	parts, i := slices.Clone(parts), w.IntN(len(parts))
	switch p := parts[i]; c {
	case modification:
		parts[i].N = (p.N + 1 + w.IntN(2)) % 3
	case removal:
		parts = slices.Delete(parts, i, i+1)
	case addition:
		parts = append(parts, w.element())
	case move:
		parts = slices.Insert(slices.Delete(parts, i, i+1), w.IntN(len(parts)), p)
	}
	return parts
}

// checkTags returns an error if an element has a wrong tag, as far as the known fields can show that. want has the true tags.
func (w *sliceWriter) checkTags(changes []change, before, want, got []taggedPart) error {
	only := func(c change) bool {
		return !slices.ContainsFunc(changes, func(other change) bool { return other != c })
	}
	if !slices.Equal(knownOf(got), knownOf(want)) {
		return errors.New("the known fields are wrong")
	}
	used := map[int]bool{}
	for i, p := range got {
		sameLength := len(got) == len(before)
		keptPosition := sameLength && p.Tag == before[i].Tag
		fromEqual := slices.Contains(before, p)
		switch {
		case p.Tag != 0 && used[p.Tag]:
			return fmt.Errorf("element %d repeats a tag", i)
		case p.Tag == want[i].Tag:
		case w.uniqueNames && want[i].Tag == 0 && slices.Contains(changes, removal):
			// A new element in the place of a removed one looks like its modification.
		case w.uniqueNames, only(addition), only(modification) && !looksMoved(before, want):
			return fmt.Errorf("element %d has a wrong tag", i)
		case only(removal) && !fromEqual, only(move) && !fromEqual && !keptPosition:
			return fmt.Errorf("element %d has the tag of a different element", i)
		}
		used[p.Tag] = true
	}
	return nil
}

// TestRandomSliceWrites modifies, removes, appends and moves elements whose known fields may repeat.
func TestRandomSliceWrites(t *testing.T) {
	seeds := max(*seedCount, tier.Pick(200, 2000, 20_000))
	inBothEncodings(t, "", func(l *lab, old *collections.Map[string, []knownPart], all *collections.Map[string, []taggedPart]) {
		var rejected, wrong int
		for seed := range seeds {
			w := &sliceWriter{Rand: rand.New(rand.NewPCG(uint64(seed), 0)), uniqueNames: seed%2 == 0}
			before := make([]taggedPart, 4+w.IntN(4))
			for i := range before {
				before[i] = w.element()
				before[i].Tag = 100 + i
			}
			changes, want := make([]change, 1+w.IntN(3)), before
			for i := range changes {
				changes[i] = change(w.IntN(4))
				if i > 0 && w.IntN(2) == 0 {
					changes[i] = changes[0]
				}
				want = w.apply(changes[i], want)
			}
			must(all.Put(l.ctx, "k", before))
			err := update(l, old, func(v *[]knownPart) { *v = knownOf(want) })
			got, _ := all.Get("k")
			mustSucceed := len(changes) == 1 && (changes[0] != move || !hasRepeats(before))
			switch {
			case err == nil:
				err = w.checkTags(changes, before, want, got)
			case errors.Is(err, collections.ErrNotApplied) && !mustSucceed && slices.Equal(got, before):
				rejected, err = rejected+1, nil
			}
			if err != nil {
				wrong++
				if wrong <= 3 {
					l.t.Errorf("seed %d, changes %v: %v\nbefore %v\n  want %v\n   got %v", seed, changes, err, before, want, got)
				}
			}
		}
		l.t.Logf("of %d writes, %d were rejected, and %d had a wrong result", seeds, rejected, wrong)
		if rejected > seeds/3 {
			l.t.Error("too many writes are rejected")
		}
	})
}

// keepsOrFails requires that a write either gives the wanted value, or fails without effect and names a way that works.
func keepsOrFails[Old, New any](l *lab, old *collections.Map[string, Old], f func(*Old), all *collections.Map[string, New], before, want New) {
	l.t.Helper()
	must(all.Put(l.ctx, "k", before))
	if err := update(l, old, f); err != nil {
		l.expectRejected(err, "only one slice element")
		want = before
	}
	expect(l, all, want)
}

// parseParts parses a list such as "bread 1, tea 1".
func parseParts(list string) (parts []knownPart) {
	for text := range strings.SplitSeq(list, ",") {
		var p knownPart
		must(fmt.Sscan(text, &p.Name, &p.N))
		parts = append(parts, p)
	}
	return parts
}

// TestSliceMatching fixes the results of the matching, also where a guess is wrong.
func TestSliceMatching(t *testing.T) {
	const rejected, exact, guess = "rejected", false, true
	// The stored elements have the tags A, B, C and so on. A result lists the tags of the written elements, with "-" for none.
	for _, c := range []struct {
		name, stored, written string
		binary, json          string
		warns                 bool // for JSON values
	}{
		{"append", "tea 1, tea 1", "tea 1, tea 1, tea 1", "AB-", "AB-", exact},
		{"insert and move", "bread 1, tea 1", "cup 1, tea 1, bread 1", "-BA", "-BA", exact},
		{"remove and move", "bread 1, tea 1, cup 1", "cup 1, bread 1", "CA", "CA", exact},
		{"modify in place", "bread 1, tea 1", "bread 2, tea 3", "AB", "AB", exact},

		{"modify the last and append", "bread 1, tea 1", "bread 1, tea 2, cup 1", rejected, "AB-", guess},
		{"modify the first and append", "bread 1, tea 1", "bread 2, tea 1, cup 1", "AB-", "AB-", guess},
		{"replace in place", "bread 1, tea 1", "bread 1, caviar 3", "AB", "AB", guess},
		{"modify one with a shared name", "tea 1, tea 2", "tea 1, tea 3", "AB", "AB", guess},
		{"remove one of two equal", "tea 1, tea 1", "tea 1", "A", "A", guess},
		{"slide a window", "a 1, b 2, c 3", "b 2, c 3, d 4", "BC-", "BC-", guess},

		{"finish the only one and append", "running 1", "done 1, running 2", rejected, "A-", guess},
		{"finish the last and append", "done 1, running 2", "done 1, done 2, running 3", rejected, "AB-", guess},
		{"finish the last and append in a new state", "running 1", "done 1, queued 2", "--", "A-", guess},
		{"modify the last to equal another and append", "tea 2, tea 1", "tea 2, tea 2, cup 1", rejected, "AB-", guess},
		{"remove the last and append two", "bread 1, tea 1", "bread 1, cup 1, oil 2", "A--", "A--", guess},
		{"replace the last by one with its count and append", "bread 1, tea 2", "bread 1, caviar 2, milk 1", "A--", "A--", guess},
		{"finish the last and append with a repeated number", "done 1, running 2", "done 1, done 2, running 1", rejected, "AB-", guess},
		// This case has the same values as the case "finish the only one and append", except for the names, so the guess is wrong
		// for JSON values.
		{"modify the only one and insert one with its count", "tea 1", "caviar 1, tea 2", rejected, "A-", guess},
		{"remove the first and modify all fields of the last", "failed 100, failed 101, pending 102", "failed 101, done 200", "BC", "BC", guess},
		{"remove two and append", "done 1, open 2, done 3", "open 2, open 4", "BC", "B-", guess},
		{"remove one and modify another", "bread 1, tea 1, cup 1", "tea 1, cup 2", "BC", "BC", guess},

		{"modify and insert before", "bread 1, tea 1", "bread 1, cup 1, tea 2", rejected, rejected, false},
		{"modify and exchange", "bread 1, tea 1", "tea 2, bread 2", rejected, rejected, false},
		{"remove two distinct elements and append", "bread 1, tea 2, cup 3", "tea 2, oil 4", "BC", rejected, false},
		{"sort equal elements", "tea 1, tea 1, bread 1", "bread 1, tea 1, tea 1", rejected, rejected, false},
	} {
		inBothEncodings(t, c.name, func(l *lab, old *collections.Map[string, []knownPart], all *collections.Map[string, []taggedPart]) {
			var stored []taggedPart
			for i, p := range parseParts(c.stored) {
				stored = append(stored, taggedPart{p.Name, p.N, 'A' + i})
			}
			must(all.Put(l.ctx, "k", stored))
			err := update(l, old, func(v *[]knownPart) { *v = parseParts(c.written) })

			tags, warns := c.binary, false
			if strings.HasSuffix(l.t.Name(), "/JSON") {
				tags, warns = c.json, c.warns
			}
			want := stored
			if tags == rejected {
				l.expectRejected(err, "only one slice element")
			} else {
				want = nil
				for i, p := range parseParts(c.written) {
					want = append(want, taggedPart{Name: p.Name, N: p.N})
					if tags[i] != '-' {
						want[i].Tag = int(tags[i])
					}
				}
			}
			expect(l, all, want)
			if n := l.warnings("had to guess", "member=Tag"); (n == 1) != warns {
				l.t.Errorf("got %d warnings, want a warning: %v", n, warns)
			}
		})
	}
}

func TestGuessWarning(t *testing.T) {
	type order struct{ Lines []knownPart }
	replaced := order{parseParts("caviar 3")}
	simulate(t, "", func(t *testing.T, l *lab) {
		script := release[any](l, 0)
		set := func(text string) { must(script.Put(l.ctx, "k", json.RawMessage(text))) }
		expectWarnings := func(want int) {
			t.Helper()
			if n := l.warnings("had to guess", "declare all members", "value type any", "collection=m", "member=discount"); n != want || l.warnings("had to guess") != want {
				t.Errorf("got %d warnings, want %d:\n%s", n, want, &l.log)
			}
		}
		set(`{"Lines":[{"Name":"tea","N":1}],"note":"outside of the array"}`)
		orders := release[order](l, 1)
		check(update(l, orders, func(o *order) { *o = replaced }))
		expectWarnings(0)

		const withDiscount = `{"Lines":[{"Name":"tea","N":1,"discount":20}]}`
		set(withDiscount)
		check(update(l, release[any](l, 1), func(v *any) { // as the warning advises
			(*v).(map[string]any)["Lines"].([]any)[0] = map[string]any{"Name": "caviar", "N": 3}
		}))
		expect(l, script, treeOf(`{"Lines":[{"N":3,"Name":"caviar"}]}`))
		expectWarnings(0)

		for range 2 {
			set(withDiscount)
			check(update(l, orders, func(o *order) { *o = replaced }))
			expectWarnings(1)
		}
		for range 2 { // another node warns too, but not for each of its clients
			set(withDiscount)
			client := must(collections.NewMapClient[string, order](l.Node(2), "m"))
			must(client.Update(l.ctx, "k", func(order, bool) (order, bool) { return replaced, true }))
			check(client.Close())
			expectWarnings(2)
		}
	})
}

func TestJSONArrayElements(t *testing.T) {
	type line struct {
		SKU string `mosaik:"sku"`
		Qty int    `mosaik:"qty"`
	}
	type step struct {
		Done bool `mosaik:"done"`
	}
	simulate(t, "", func(t *testing.T, l *lab) {
		const tea, pot = `{"cents":1,"qty":1,"sku":"tea"}`, `{"cents":9,"qty":1,"sku":"pot"}`
		script := release[any](l, 0)
		set := func(text string) { must(script.Put(l.ctx, "k", json.RawMessage(text))) }
		set("[" + tea + "," + pot + "]")
		cart := release[[]line](l, 1)
		check(update(l, cart, func(v *[]line) { (*v)[1].Qty++; *v = append(*v, line{"cup", 1}) }))
		want := treeOf("[" + tea + `,{"cents":9,"qty":2,"sku":"pot"},{"qty":1,"sku":"cup"}]`)
		expect(l, script, want)

		mixed := []line{{"oil", 1}, {"tea", 2}, {"pot", 2}, {"cup", 1}}
		seen, _ := cart.Get("k")
		l.expectRejected(update(l, cart, func(v *[]line) { *v = mixed }), `"cents"`)
		l.expectRejected(second(cart.CompareAndSwap(l.ctx, "k", seen, mixed)), `"cents"`)
		inTx := func(values ...[]line) error {
			return second(cart.Tx(l.ctx, func(tx *collections.Tx[string, []line]) error {
				tx.Get("k")
				for _, v := range values {
					tx.Put("k", v)
				}
				return nil
			}))
		}
		l.expectRejected(inTx(mixed), `"cents"`)
		expect(l, script, want)
		check(inTx(mixed[1:], mixed))
		expect(l, script, treeOf(`[{"qty":1,"sku":"oil"},{"cents":1,"qty":2,"sku":"tea"},{"cents":9,"qty":2,"sku":"pot"},{"qty":1,"sku":"cup"}]`))

		const steps = `[{"done":%v,"run":"build"},{"done":false,"run":"test"},{"done":false,"run":"deploy"}]`
		set(fmt.Sprintf(steps, false))
		check(update(l, release[[]step](l, 1), func(v *[]step) { (*v)[0].Done = true }))
		expect(l, script, treeOf(fmt.Sprintf(steps, true)))
	})
}

func TestEditsInPlace(t *testing.T) {
	type oldShard struct{ Owner string }
	type shard struct {
		Owner  string
		Offset int
	}
	shards := func(owners string) (all []shard) {
		for i, owner := range owners {
			all = append(all, shard{string(owner), 100 + i})
		}
		return all
	}
	inBothEncodings(t, "", func(l *lab, old *collections.Map[string, []oldShard], all *collections.Map[string, []shard]) {
		for _, c := range [][2]string{{"ababab", "cbabac"}, {"abcabc", "abaabb"}, {"aaaa", "baab"}, {"abb", "bab"}, {"abbb", "cabb"}} {
			setOwners := func(from, to int) func(*[]oldShard) {
				return func(v *[]oldShard) {
					for i := from; i < to; i++ {
						(*v)[i].Owner = c[1][i : i+1]
					}
				}
			}
			keepsOrFails(l, old, setOwners(0, len(c[1])), all, shards(c[0]), shards(c[1]))
			must(all.Put(l.ctx, "k", shards(c[0])))
			for i := range c[1] { // as the error advises
				check(update(l, old, setOwners(i, i+1)))
			}
			expect(l, all, shards(c[1]))
		}
	})
}

func TestRemoveEditAppend(t *testing.T) {
	type oldLine struct{ ID, Qty int }
	type line struct{ ID, Qty, Cents int }
	inBothEncodings(t, "", func(l *lab, old *collections.Map[string, []oldLine], all *collections.Map[string, []line]) {
		keepsOrFails(l, old, func(v *[]oldLine) { *v = []oldLine{{72, 2}, {73, 1}} },
			all, []line{{71, 1, 100}, {72, 1, 900}}, []line{{72, 2, 900}, {73, 1, 0}})
		// The first field does not identify these elements.
		keepsOrFails(l, old, func(v *[]oldLine) { *v = []oldLine{{1, 71}, {2, 72}, {1, 73}} },
			all, []line{{1, 71, 100}, {1, 72, 900}}, []line{{1, 71, 100}, {2, 72, 900}, {1, 73, 0}})
	})
}

func TestSlidingWindow(t *testing.T) {
	type oldLogin struct {
		At   int
		From string
	}
	type login struct {
		At          int
		From, Agent string
	}
	inBothEncodings(t, "", func(l *lab, old *collections.Map[string, []oldLogin], all *collections.Map[string, []login]) {
		a, b, c := login{1, "home", "a"}, login{2, "work", "b"}, login{3, "cafe", "c"}
		must(all.Put(l.ctx, "k", []login{a, b, c}))
		check(update(l, old, func(v *[]oldLogin) { *v = append((*v)[1:], oldLogin{4, "home"}) }))
		expect(l, all, []login{b, c, {4, "home", ""}})

		must(all.Put(l.ctx, "k", []login{c, b, a}))
		check(update(l, old, func(v *[]oldLogin) { *v = append([]oldLogin{{4, "home"}}, (*v)[:2]...) }))
		expect(l, all, []login{{4, "home", ""}, c, b})

		// The first field shows that this element is modified and moved.
		keepsOrFails(l, old, func(v *[]oldLogin) { *v = append((*v)[1:], oldLogin{1, "park"}) },
			all, []login{a, b, c}, []login{b, c, {1, "park", "a"}})
	})
}

func TestIdentifiersBesideCategories(t *testing.T) {
	type oldLine struct {
		Currency, SKU string
		Qty           int
	}
	type line struct {
		Currency, SKU string
		Qty, Cents    int
	}
	inBothEncodings(t, "", func(l *lab, old *collections.Map[string, []oldLine], all *collections.Map[string, []line]) {
		keepsOrFails(l, old, func(v *[]oldLine) { *v = []oldLine{{"EUR", "milk", 2}, {"EUR", "tea", 2}} },
			all, []line{{"EUR", "tea", 1, 5}, {"EUR", "milk", 1, 7}}, []line{{"EUR", "milk", 2, 7}, {"EUR", "tea", 2, 5}})
		a, b, c := line{"EUR", "a", 1, 1}, line{"", "b", 1, 2}, line{"USD", "c", 1, 3}
		keepsOrFails(l, old, func(v *[]oldLine) { *v = append((*v)[1:], oldLine{"EUR", "a", 2}) },
			all, []line{a, b, c}, []line{b, c, {"EUR", "a", 2, 1}})

		twin := line{"USD", "c", 1, 4}
		must(all.Put(l.ctx, "k", []line{a, b, c, twin}))
		check(update(l, old, func(v *[]oldLine) { (*v)[0], (*v)[1] = (*v)[1], (*v)[0] })) // the equal elements stay in place
		expect(l, all, []line{b, a, c, twin})
	})
}
