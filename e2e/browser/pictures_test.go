package browser

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestPicture takes the screenshot for the README: a network of seven nodes shortly after a leader has failed.
func TestPicture(t *testing.T) {
	if *picture == "" {
		t.Skip("this needs -browser.picture=FILE")
	}
	f := startBusyFleet(t)
	page := openBrowser(t).open(servePage(t, "market", "127.0.0.1:0"))
	time.Sleep(40 * time.Second) // Let the charts fill.
	var leader string
	if err := page.eval("document.querySelector('tbody td:nth-child(2)').textContent", &leader); err != nil || f.running[leader] == nil {
		t.Fatalf("unexpected leader %q: %v", leader, err)
	}
	var leads int
	page.eval(fmt.Sprintf("[...document.querySelectorAll('td.who')].filter((e) => e.textContent === %q).length", leader), &leads)
	f.kill(leader)
	page.wait("the problem", "document.querySelector('.problem')")
	page.wait("other leaders", fmt.Sprintf("[...document.querySelectorAll('.events li')].filter((e) => e.textContent.includes('The previous leader')).length >= %d", leads))
	time.Sleep(3 * time.Second)
	if err := os.WriteFile(*picture, page.screenshot("webp"), 0o644); err != nil {
		t.Fatal(err)
	}
}

// TestPictures takes screenshots of all views for a phone, a tablet, a laptop and a large screen, in light and dark
// colors.
func TestPictures(t *testing.T) {
	if *pictures == "" {
		t.Skip("this needs -browser.pictures=DIR")
	}
	f := startBusyFleet(t)
	f.start("desk1/records")
	page := openBrowser(t).open(servePage(t, "market", "127.0.0.1:0"))
	page.wait("all nodes", "document.querySelectorAll('.tile, li .grain').length >= 8")
	time.Sleep(20 * time.Second) // Let the charts fill.
	capture := func(name string) {
		for _, size := range []struct {
			name          string
			width, height int
		}{{"phone", 390, 844}, {"tablet", 820, 1180}, {"laptop", 1400, 900}, {"large", 1920, 1080}} {
			page.size(size.width, size.height, size.name == "phone")
			for _, scheme := range []string{"light", "dark"} {
				page.prefer(scheme)
				page.eval("new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))", nil)
				if err := os.WriteFile(filepath.Join(*pictures, name+"-"+size.name+"-"+scheme+".png"), page.screenshot("png"), 0o644); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	capture("overview")
	for _, view := range []string{"nodes", "groups", "streams", "functions", "collections", "events"} {
		page.eval("location.hash = '#/"+view+"'", nil)
		page.wait(view, "document.querySelector('main h1')")
		capture(view)
		if view == "events" {
			break
		}
		page.eval("document.querySelector('tbody a')?.click()", nil)
		page.wait("one of "+view, "location.hash.split('/').length > 2")
		capture(view + "-one")
	}
	for _, pageErr := range page.takeErrors() {
		t.Error(pageErr)
	}
	for _, c := range records { // One collection is unreadable, so the browser logs an error from here on.
		page.eval("location.hash = '#/collections/"+c+"'", nil)
		page.wait(c, "document.querySelector('.refused') || document.querySelector('.panel td') || document.querySelector('.panel .nothing')?.textContent === 'The collection is empty.'")
		capture("records-" + strings.ReplaceAll(c, "/", "-"))
	}
	if *crowd > 0 {
		return
	}
	for _, name := range []string{"db1/orders", "db2/orders", "app1/render", "app2/render"} {
		f.kill(name)
	}
	page.eval("location.hash = '#/'", nil)
	page.wait("an offline group", "document.querySelector('.problem.error')")
	time.Sleep(10 * time.Second) // Wait for the problems that are reported only if they persist.
	capture("trouble")
	for _, view := range []string{"problems", "events", "groups", "nodes"} {
		page.eval("location.hash = '#/"+view+"'", nil)
		capture("trouble-" + view)
	}
	page.eval("document.querySelector('tbody a').click()", nil)
	capture("trouble-node")
	page.eval("location.hash = '#/groups'", nil)
	page.wait("the groups", "document.querySelector('main h1').textContent === 'Groups'")
	page.eval("document.querySelector('tbody a').click()", nil)
	capture("trouble-group")
}
