package browser

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// Firefox lacks the DevTools protocol, so this file translates the commands of the common helpers to WebDriver BiDi. See
// https://w3c.github.io/webdriver-bidi/.

// firefoxPreferences turn off Firefox's own requests. Without DNS, it can reach only the addresses that a test names.
const firefoxPreferences = `
user_pref("network.dns.disabled", true);
user_pref("network.trr.mode", 5);
user_pref("network.proxy.type", 0);
user_pref("network.captive-portal-service.enabled", false);
user_pref("network.connectivity-service.enabled", false);
user_pref("services.settings.server", "data:,#remote-settings-dummy/v1");
user_pref("datareporting.policy.dataSubmissionEnabled", false);
user_pref("datareporting.healthreport.uploadEnabled", false);
user_pref("browser.region.network.url", "");
user_pref("browser.newtabpage.enabled", false);
user_pref("app.normandy.enabled", false);
user_pref("extensions.update.enabled", false);
user_pref("media.gmp-manager.updateEnabled", false);
user_pref("dom.push.connection.enabled", false);
user_pref("ui.useOverlayScrollbars", 1); // as on a phone
`

// firefox is a session with a running Firefox. It is not safe for concurrent use.
type firefox struct {
	conn *websocket.Conn
	next int
	// onError receives the uncaught exceptions and console errors of a tab.
	onError func(session, text string)
}

// openFirefox starts Firefox and stops it when the test finishes.
func openFirefox(t testing.TB) *browser {
	t.Helper()
	path, err := exec.LookPath("firefox-esr")
	if err != nil {
		if path, err = exec.LookPath("firefox"); err != nil {
			tier.Unavailable(t, "Firefox is not installed")
		}
	}
	dir := t.TempDir()
	check(os.WriteFile(filepath.Join(dir, "user.js"), []byte(firefoxPreferences), 0o600))
	cmd := exec.Command(path, "--headless", "--no-remote", "--profile", dir, "--remote-debugging-port", "0", "about:blank")
	// With the second variable, Firefox exits instead of connecting to another host.
	cmd.Env = append(os.Environ(), "HOME="+dir, "MOZ_DISABLE_NONLOCAL_CONNECTIONS=1", "MOZ_CRASHREPORTER_DISABLE=1")
	process := proctest.Start(t, cmd, proctest.MergeStderr())
	conn, _, err := new(websocket.Dialer).DialContext(t.Context(), process.Expect(`WebDriver BiDi listening on (ws://\S+)`)[1]+"/session", nil)
	check(err)
	b := &browser{t: t, tabs: make(map[string]*tab)}
	b.firefox = &firefox{conn: conn, onError: func(session, text string) {
		if page := b.tabs[session]; page != nil {
			page.pageErrors = append(page.pageErrors, text)
		}
	}}
	t.Cleanup(func() {
		if b.firefox.call("browser.close", object{}, nil) == nil {
			_ = process.Wait() // Firefox writes to its profile until it exits.
		}
		conn.Close()
	})
	check(b.firefox.call("session.new", object{"capabilities": object{}}, nil))
	check(b.firefox.call("session.subscribe", object{"events": []string{"log.entryAdded"}}, nil))
	return b
}

// call sends a BiDi command and decodes its result into result, unless result is nil. It also handles the events that arrive
// before the response.
func (f *firefox) call(method string, params object, result any) error {
	f.next++
	deadline := time.Now().Add(3 * timeout) // The first commands wait for the start of the browser.
	if err := cmp.Or(f.conn.SetReadDeadline(deadline), f.conn.WriteJSON(object{"id": f.next, "method": method, "params": params})); err != nil {
		return err
	}
	for {
		var m struct {
			ID             int
			Error, Message string
			Result         json.RawMessage
			Params         struct {
				Level, Text string
				Source      struct{ Context string }
			}
		}
		switch err := f.conn.ReadJSON(&m); {
		case err != nil:
			return fmt.Errorf("%s: %w", method, err)
		case m.Params.Level == "error":
			f.onError(m.Params.Source.Context, m.Params.Text)
		case m.ID != f.next:
		case m.Error != "":
			return fmt.Errorf("%s: %s: %s", method, m.Error, m.Message)
		case result == nil:
			return nil
		default:
			return json.Unmarshal(m.Result, result)
		}
	}
}

// do is browser.do for Firefox. A session is a browsing context. An evaluation can return only a primitive value.
func (f *firefox) do(session, method string, p object, result any) error {
	respond := func(response object) error { return json.Unmarshal(must(json.Marshal(response)), result) }
	switch method {
	case "Target.createTarget":
		var r struct{ Context string }
		err := f.call("browsingContext.create", object{"type": "tab"}, &r)
		return cmp.Or(err, respond(object{"targetId": r.Context}))
	case "Target.attachToTarget":
		return respond(object{"sessionId": p["targetId"]})
	case "Page.enable", "Runtime.enable", "Log.enable":
		return nil
	case "Page.navigate":
		return f.call("browsingContext.navigate", object{"context": session, "url": p["url"], "wait": "interactive"}, nil)
	case "Emulation.setDeviceMetricsOverride":
		return f.call("browsingContext.setViewport", object{"context": session, "viewport": object{"width": p["width"], "height": p["height"]}}, nil)
	case "Runtime.evaluate":
		var r struct{ Result, ExceptionDetails object }
		err := f.call("script.evaluate", object{"expression": p["expression"], "target": object{"context": session}, "awaitPromise": true}, &r)
		return cmp.Or(err, respond(object{"result": r.Result, "exceptionDetails": r.ExceptionDetails}))
	case "Input.insertText":
		var actions []object
		for _, r := range p["text"].(string) {
			actions = append(actions, object{"type": "keyDown", "value": string(r)}, object{"type": "keyUp", "value": string(r)})
		}
		return f.typeKeys(session, actions...)
	case "Input.dispatchKeyEvent":
		key := p["key"].(string)
		return f.typeKeys(session, object{"type": p["type"], "value": cmp.Or(map[string]string{"Enter": "\uE007", "Escape": "\uE00C"}[key], key)})
	default:
		return fmt.Errorf("%s has no translation for Firefox", method)
	}
}

func (f *firefox) typeKeys(session string, actions ...object) error {
	return f.call("input.performActions", object{"context": session, "actions": []object{{"type": "key", "id": "keyboard", "actions": actions}}}, nil)
}
