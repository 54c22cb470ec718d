package browser

import (
	"fmt"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tickettest"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/tickets/jwt"
	"github.com/mosaik-go/mosaik/web"
)

func TestFailedLoginShowsReason(t *testing.T) {
	c := openConsole(t)
	page := c.open(c.url + "/#/nodes")
	page.wait("a form without an error", "document.querySelector('#token') && !document.querySelector('.refused')")
	for _, tc := range []struct{ token, reason string }{
		{must(web.IssueToken(c.signer, time.Hour, []string{"read:map/m"})), `lacks the scope "read:\*"`},
		{must(web.IssueToken(c.signer, time.Hour, []string{"read:*"}, jwt.Claim("note", strings.Repeat("x", 4000)))), "a browser can store only"},
		{must(web.IssueToken(c.signer, -time.Hour, []string{"read:*"})), "has expired"},
	} {
		page.enter("#token", tc.token)
		page.shows(tc.reason)
	}
	page.photograph("login")
	page.enter("#token", must(web.IssueToken(c.signer, time.Hour, []string{"read:*"})))
	page.shows("Overview")

	page = c.open(servePage(t, t.Name(), "127.0.0.1:0", web.Token("the-token-of-the-server")) + "?token=wrong")
	page.shows("differs from the token of this server")
}

// A link from another site works, although the browser withholds the cookie from the first request.
func TestLoginFromAnotherSite(t *testing.T) {
	c := openConsole(t)
	token := must(web.IssueToken(c.signer, time.Hour, []string{"read:*"}))
	page := c.open("data:text/html," + url.PathEscape(fmt.Sprintf(`<a href="%s/?token=%s#/nodes">the nodes</a>`, c.url, token)))
	page.shows("the nodes")
	page.eval("document.querySelector('a').click()", nil)
	page.wait("the linked view", "document.querySelector('#nav') && location.hash === '#/nodes'")
}

// Expired tickets are one problem for all groups, with the full reasons on request.
func TestExpiredTicketsAreOneProblem(t *testing.T) {
	browser := openBrowser(t)
	net, issuer := testnet.Loopback(t, 2, testnet.Patience(timeout)), tickettest.New("shop")
	issuer.Give(t, time.Hour, net.Nodes()...)
	net.DiscoverAll(t.Context())
	for _, n := range net.Nodes() {
		for _, name := range []string{"prices", "stock"} {
			must(collections.NewMap[int, int](n, name, collections.ExpectMembers(2), collections.RequireTicket(issuer)))
		}
	}
	for _, n := range net.Nodes() {
		net.WaitFor("two voters", func() bool {
			return !slices.ContainsFunc(n.Status().Groups, func(g status.Group) bool { return !g.Online || g.Voters < 2 })
		})
	}
	server := httptest.NewServer(web.Handler(net.Node(0)))
	t.Cleanup(func() {
		net.Close(0) // closes the event streams
		server.Close()
	})
	page := browser.open(server.URL)
	for _, n := range net.Nodes() {
		check(n.Discovery().RemoveTicketsOf(issuer.Class()))
		issuer.Give(t, -time.Hour, n)
	}
	page.wait("one short problem", `((all) => all.length === 1 &&
		/^The tickets of .* have expired\s+map prices and map stock are offline.\s+Details\s+What to do\s+Give the node a valid ticket/m.test(all[0].innerText)
	)(document.querySelectorAll('.problem'))`)
	page.eval("document.querySelector('.problem summary').click()", nil)
	page.wait("the full reasons", "/map stock is offline: .*validators reject/.test(document.querySelector('.problem').innerText)")
	page.photograph("tickets")
	page.expectClean()
}
