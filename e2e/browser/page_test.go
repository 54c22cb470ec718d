package browser

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/web"
)

// maxFailoverTime is the time within which the page must show the new leader after the old leader is killed.
const maxFailoverTime = 2 * time.Second

// When the leader of five processes is killed, the page shows the new leader and the reason for the change.
func TestPageShowsNewLeader(t *testing.T) {
	browser := openBrowser(t) // skips the test without Chromium
	f := newFleet(t, t.Name())
	names := []string{"db1/ledger", "db2/ledger", "db3/ledger", "db4/ledger", "db5/ledger"}
	for _, name := range names {
		f.start(name)
	}
	page := browser.open(servePage(t, f.network, "127.0.0.1:0"))
	page.wait("five nodes and a leader", "document.querySelectorAll('.tile.ok').length === 5 && document.querySelector('.pips')?.textContent === '5' && document.querySelector('.tile.leads')")
	page.shows("No problems")
	var leader string
	if err := page.eval("document.querySelector('tbody td:nth-child(2)').textContent", &leader); err != nil || f.running[leader] == nil {
		t.Fatalf("unexpected leader %q: %v", leader, err)
	}
	delays := watchDelays()
	killed := time.Now()
	f.kill(leader)
	// The table shows the leader, and the events show the reason.
	page.wait("another leader, with the reason", fmt.Sprintf(`(() => {
		const now = document.querySelector('tbody td:nth-child(2)').textContent;
		return now.includes('ledger') && now !== %[1]q && [...document.querySelectorAll('.events li')].some((e) =>
			e.textContent.includes(now + ' is the new leader of ledger') && e.textContent.includes('The previous leader ' + %[1]q + ' does not respond'));
	})()`, leader))
	took, late := time.Since(killed), delays()
	t.Logf("the page shows the new leader after %v, including %v of scheduling delay", took, late)
	if took-late > maxFailoverTime {
		t.Errorf("the failover took more than %v", maxFailoverTime)
	}
	page.wait("the problem, and what to do", fmt.Sprintf("document.querySelector('.problem')?.textContent.includes(%q) && document.querySelector('.problem .todo').textContent.includes('Restart the program')", leader+" does not respond"))
	// The member counts use the same numbers as the problems: for a removed voter, a lost quorum, and an observer.
	page.wait("the member counts", `(import(new URL('page/groups.js', location)).then(({ memberCount }) => {
		const up = { voter: true, answered: true }, down = { voter: true, answered: false, reachable: false }, observer = { answered: true };
		window.counts = [{ voters: 2, voters_expected: 3, members: [up, up] }, { voters: 3, members: [up, down, down] }, { voters: 1, members: [up, observer] }].map(memberCount).join();
	}), window.counts === '2 of 3,1 of 3,1 + 1')`)
	for _, pageErr := range page.takeErrors() {
		t.Error(pageErr)
	}
}

// watchDelays returns a function that reports the total scheduling delay of a timer since the call. A busy host delays
// leader elections in the same way.
func watchDelays() func() time.Duration {
	stop, late := make(chan struct{}), make(chan time.Duration)
	go func() {
		const interval = 10 * time.Millisecond
		var sum time.Duration
		for start := time.Now(); ; start = time.Now() {
			select {
			case <-time.After(interval):
				sum += time.Since(start) - interval
			case <-stop:
				late <- sum
				return
			}
		}
	}()
	return func() time.Duration { close(stop); return <-late }
}

// Names and stored values are displayed as text and never interpreted as markup.
func TestNamesAreEscaped(t *testing.T) {
	browser := openBrowser(t)
	const hostile = `<img src=x onerror="document.title='owned'"><b>&amp;"'</b>`
	net, err := mosaik.New(t.Context(), t.Name(), mosaik.WithName(hostile), mosaik.WithTags(hostile))
	if err != nil {
		t.Fatal(err)
	}
	defer net.Close()
	m, err := collections.NewMap[string, string](net, hostile)
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{hostile, "plain", "../..", "a/b?c=d#e"} {
		if _, err := m.Put(t.Context(), key, hostile); err != nil {
			t.Fatal(err)
		}
	}
	url := servePage(t, t.Name(), "127.0.0.1:0")
	page := browser.open(url)
	quoted, _ := json.Marshal(hostile)
	for _, view := range []string{"", "nodes", "groups", "collections", "events"} {
		page.eval("location.hash = '#/"+view+"'", nil)
		if view != "events" {
			page.wait("the name in the view "+view, fmt.Sprintf("document.querySelector('main').textContent.includes(%s)", quoted))
		}
	}
	page.eval("location.hash = '#/collections'", nil)
	page.wait("the collection", "document.querySelector('tbody a')")
	page.eval("document.querySelector('tbody a').click()", nil)
	page.wait("its four entries", "document.querySelectorAll('tbody tr').length === 4")
	page.wait("the value as text", fmt.Sprintf("[...document.querySelectorAll('.value')].every((v) => v.textContent === %s)", quoted))

	// The page can edit the map, and shows changes made elsewhere.
	page.wait("a form", "document.querySelector('.add')")
	page.eval(`(() => {
		const form = document.querySelector('.add');
		form.elements.key.value = 'new/one';
		form.elements.value.value = '17';
		form.querySelector('button').click();
	})()`, nil)
	page.wait("the new entry", "[...document.querySelectorAll('tbody tr')].some((r) => r.textContent.includes('new/one') && r.textContent.includes('17'))")
	if v, ok := m.Get("new/one"); !ok || v != "17" {
		t.Errorf("the map has %q, %v", v, ok)
	}
	const remove = "[...document.querySelectorAll('tbody tr')].find((r) => r.textContent.includes('a/b?c=d#e')).querySelector('.acts button:last-child')"
	page.wait("the result", "!document.querySelector('[aria-disabled]')")
	page.eval(remove+".click()", nil)
	page.answer("Delete")
	page.wait("that an entry is gone", "document.querySelectorAll('tbody tr').length === 4")
	if _, ok := m.Get("a/b?c=d#e"); ok {
		t.Error("the deleted entry is still in the map")
	}
	if _, err := m.Put(t.Context(), "plain", "changed"); err != nil {
		t.Fatal(err)
	}
	page.wait("a change from elsewhere", "[...document.querySelectorAll('.value')].some((v) => v.textContent === 'changed') && document.querySelector('.change')")
	var injected bool
	if err := page.eval("document.title.includes('owned') || document.querySelectorAll('main img, main b b').length > 0", &injected); err != nil || injected {
		t.Errorf("a name became markup: %v", err)
	}

	page.navigate(servePage(t, t.Name(), "127.0.0.1:0", web.ReadOnly(), web.Prefix("/ops/mosaik/")) + "ops/mosaik/#/collections")
	page.wait("the collection on a read-only page below a prefix", "document.querySelector('tbody a')")
	page.eval("document.querySelector('tbody a').click()", nil)
	page.wait("no editing controls", "document.querySelector('main').textContent.includes('read only') && !document.querySelector('.add, .acts')")
	for _, pageErr := range page.takeErrors() {
		if !strings.Contains(pageErr, "api/maps%2Fprobe") { // This path gets a 404 unless a proxy decodes it.
			t.Error(pageErr)
		}
	}
}

// The page is usable with the keyboard alone, and reports when it lost the connection to the server.
func TestKeyboardAndLostServer(t *testing.T) {
	browser := openBrowser(t)
	server := serveFakeNetwork(t, 60)
	page := browser.open(server.URL)
	page.wait("all nodes", "document.querySelectorAll('li .grain').length === 60")
	active := func(what, expression string) {
		t.Helper()
		page.wait(what, "((e) => "+expression+")(document.activeElement)")
	}
	page.press("Tab")
	active("the link to the content", "e.id === 'skip'")
	page.press("Enter")
	active("the content", "e.id === 'main'")
	page.press("/")
	active("the search", "e.id === 'find'")
	page.press(strings.Split("host-041", "")...)
	page.wait("the search result", "document.querySelectorAll('#found li').length === 1")
	page.press("Enter")
	active("the title of the node", "e.tagName === 'H1' && e.textContent === 'host-041/search'")
	page.eval("location.hash = '#/nodes'; 0", nil)
	page.wait("the table", "document.querySelectorAll('tbody tr').length === 60")
	page.eval("document.querySelector('tbody a').focus()", nil)
	page.press("ArrowDown", "ArrowDown")
	active("the third row", "e.textContent === 'host-002/orders'")
	page.press("End")
	active("the last row", "e.textContent === 'host-059/mail'")
	page.eval("[...document.querySelectorAll('th button')].find((b) => b.textContent === 'Round trip').click()", nil)
	page.eval("document.querySelector('tbody tr:last-child a').focus()", nil)
	page.wait("another order of the rows", "document.querySelector('tbody tr:last-child a') !== document.activeElement")
	active("the row that was the last", "e.matches('tbody a')")
	if pageErrs := page.takeErrors(); len(pageErrs) > 0 {
		t.Error(pageErrs)
	}

	server.CloseClientConnections()
	server.Close()
	page.wait("the time of the disconnect", "!document.getElementById('lost').hidden && /No connection since .*\\d\\d:\\d\\d:\\d\\d/.test(document.getElementById('lost').textContent)")
	page.wait("the stale data", "document.querySelectorAll('tbody tr').length === 60")
}

// The navigation fits without scrolling at all widths from a small tablet to a laptop.
func TestNavigationFits(t *testing.T) {
	browser := openBrowser(t)
	page := browser.open(serveFakeNetwork(t, 60).URL)
	page.wait("all nodes", "document.querySelectorAll('li .grain').length === 60")
	page.eval("document.getElementById('network').firstChild.data = 'a-network-with-a-very-long-name'", nil)
	for _, width := range []int{720, 768, 820, 1024, 1100, 1260, 1280, 1400, 1600} {
		page.size(width, 800, false)
		page.wait("the width", fmt.Sprint("innerWidth === ", width))
		var hidden int
		if err := page.eval("((e) => e.scrollWidth - e.clientWidth)(document.getElementById('nav'))", &hidden); err != nil || hidden > 0 {
			t.Errorf("at %d px, %d px of the navigation are cut off, %v", width, hidden, err)
		}
	}
}

// If event streams are blocked, the page polls, and it keeps polling after a truncated response.
func TestPollingFallback(t *testing.T) {
	browser := openBrowser(t)
	files, network := serveFakeNetwork(t, 3).Config.Handler, newFakeNetwork(3)
	var polls atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/api/follow":
			w.WriteHeader(http.StatusBadGateway)
		case "/api/status":
			state := network.next()
			if polls.Add(1) == 2 {
				state = state[:len(state)/2]
			}
			w.Write(state)
		default:
			files.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	page := browser.open(server.URL)
	page.wait("the nodes", "document.querySelectorAll('.tile').length === 3")
	for deadline := time.Now().Add(timeout); polls.Load() < 4; time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("the page has polled %d times", polls.Load())
		}
	}
	page.wait("that it is connected", "document.getElementById('lost').hidden")
}

// List elements are identified by position, so a delete does not apply to another element that has moved into its
// position.
func TestListChangeCancelsDelete(t *testing.T) {
	browser := openBrowser(t)
	net, err := mosaik.New(t.Context(), t.Name())
	if err != nil {
		t.Fatal(err)
	}
	defer net.Close()
	list, err := collections.NewVec[string](net, "steps")
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []string{"pack", "ship"} {
		if _, err := list.PushBack(t.Context(), step); err != nil {
			t.Fatal(err)
		}
	}
	page := browser.open(servePage(t, t.Name(), "127.0.0.1:0") + "#/collections/vec/steps")
	page.wait("two elements that can be deleted", "document.querySelectorAll('.acts button:last-child').length === 2")
	page.eval("document.querySelector('.acts button:last-child').click()", nil)
	page.wait("the confirmation", "document.querySelector('dialog[open]')")
	if _, err := list.Insert(t.Context(), 0, "pay"); err != nil {
		t.Fatal(err)
	}
	page.answer("Delete")
	page.wait("the reason", "document.querySelector('.refused')?.textContent.includes('has changed')")
	page.wait("three elements", "document.querySelectorAll('tbody tr').length === 3")
}
