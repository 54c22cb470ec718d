package browser

import (
	"bufio"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// The tests drive Chromium with the DevTools protocol, as NUL-terminated JSON messages over two pipes. See
// https://chromedevtools.github.io/devtools-protocol/.

// timeout limits each command and each wait for a condition on a page.
const timeout = 30 * time.Second

// browser is a running Chromium or Firefox.
type browser struct {
	t       testing.TB
	send    io.WriteCloser
	firefox *firefox // nil for Chromium

	mu      sync.Mutex // guards the following fields, and writes to send
	next    int
	replies map[int]chan reply
	tabs    map[string]*tab // by session
	exitErr error
}

type reply struct {
	Result json.RawMessage
	Error  *struct{ Message string }
}

// tab is a page in the browser.
type tab struct {
	*browser
	session string

	mu         sync.Mutex
	pageErrors []string // uncaught exceptions and console errors
}

// openBrowser starts Chromium and stops it when the test finishes.
func openBrowser(t testing.TB) *browser {
	t.Helper()
	path, err := exec.LookPath("chromium")
	if err != nil {
		if path, err = exec.LookPath("google-chrome"); err != nil {
			tier.Unavailable(t, "Chromium is not installed")
		}
	}
	dir, err := os.MkdirTemp("", "mosaik-page-")
	if err != nil {
		t.Fatal(err)
	}
	fonts := filepath.Join(dir, "fonts.conf")
	if err := os.WriteFile(fonts, fmt.Appendf(nil, fontsConf, dir), 0o600); err != nil {
		t.Fatal(err)
	}
	in, send, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	receive, out, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(path, "--headless=new", "--remote-debugging-pipe", "--user-data-dir="+dir, "--no-sandbox", "--disable-gpu",
		"--disable-dev-shm-usage", "--hide-scrollbars", "--force-color-profile=srgb", "--no-first-run", "--no-default-browser-check",
		// Allow connections only to this host.
		"--disable-background-networking", "--disable-component-update", "--disable-sync", "--disable-default-apps", "--disable-extensions",
		"--no-pings", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "about:blank")
	cmd.ExtraFiles = []*os.File{in, out}
	cmd.Env = append(os.Environ(), "FONTCONFIG_FILE="+fonts)
	chromium := proctest.Start(t, cmd, proctest.MergeStderr())
	in.Close()
	out.Close()
	b := &browser{t: t, send: send, replies: make(map[int]chan reply), tabs: make(map[string]*tab)}
	read := make(chan struct{})
	go func() {
		defer close(read)
		b.read(receive)
	}()
	t.Cleanup(func() {
		send.Close() // Chromium exits when its pipe closes.
		_ = chromium.Wait()
		<-read
		receive.Close()
		os.RemoveAll(dir)
		if t.Failed() {
			t.Logf("Chromium's output:\n%s", chromium.Output())
		}
	})
	return b
}

// fontsConf makes screenshots consistent on hosts that have the Inter font. Other hosts use a fallback font.
const fontsConf = `<?xml version="1.0"?><!DOCTYPE fontconfig SYSTEM "fonts.dtd">
<fontconfig>
<dir>/usr/share/fonts</dir>
<cachedir>%s</cachedir>
<match target="pattern"><test name="family"><string>system-ui</string></test><edit name="family" mode="prepend" binding="strong"><string>Inter</string></edit></match>
<match target="pattern"><test name="family"><string>sans</string></test><edit name="family" mode="prepend" binding="strong"><string>Inter</string></edit></match>
<match target="pattern"><test name="family"><string>monospace</string></test><edit name="family" mode="prepend" binding="strong"><string>DejaVu Sans Mono</string></edit></match>
</fontconfig>
`

// read dispatches the browser's responses and events until the browser exits.
func (b *browser) read(from io.Reader) {
	r := bufio.NewReader(from)
	for {
		line, err := r.ReadBytes(0)
		if err != nil {
			b.mu.Lock()
			b.exitErr = errors.New("the browser has exited")
			for _, c := range b.replies {
				close(c)
			}
			b.replies = nil
			b.mu.Unlock()
			return
		}
		var m struct {
			ID        int
			Method    string
			SessionID string
			Params    json.RawMessage
			reply
		}
		if json.Unmarshal(line[:len(line)-1], &m) != nil {
			continue
		}
		b.mu.Lock()
		if c := b.replies[m.ID]; c != nil {
			delete(b.replies, m.ID)
			c <- m.reply
		}
		tab := b.tabs[m.SessionID]
		b.mu.Unlock()
		if m.Method == "Page.javascriptDialogOpening" { // The page asks before it discards a draft.
			go b.do(m.SessionID, "Page.handleJavaScriptDialog", object{"accept": true}, nil)
		}
		if tab != nil {
			tab.recordError(m.Method, m.Params)
		}
	}
}

// recordError records a DevTools event if it reports an error on the page.
func (t *tab) recordError(method string, params json.RawMessage) {
	var p struct {
		Type             string
		Args             []struct{ Value, Description any }
		ExceptionDetails struct {
			Text      string
			Exception struct{ Description string }
		}
		Entry struct{ Level, Text, URL string }
	}
	json.Unmarshal(params, &p)
	text := ""
	switch {
	case method == "Runtime.exceptionThrown":
		text = p.ExceptionDetails.Text + " " + p.ExceptionDetails.Exception.Description
	case method == "Runtime.consoleAPICalled" && p.Type == "error":
		text = fmt.Sprint(p.Args)
	case method == "Log.entryAdded" && p.Entry.Level == "error":
		text = p.Entry.Text + " " + p.Entry.URL
	default:
		return
	}
	t.mu.Lock()
	t.pageErrors = append(t.pageErrors, text)
	t.mu.Unlock()
}

// takeErrors returns the page's errors since the last call.
func (t *tab) takeErrors() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := t.pageErrors
	t.pageErrors = nil
	return all
}

// do sends a DevTools command and decodes its result into result, unless result is nil.
func (b *browser) do(session, method string, params object, result any) error {
	if b.firefox != nil {
		return b.firefox.do(session, method, params, result)
	}
	c := make(chan reply, 1)
	b.mu.Lock()
	if b.exitErr != nil {
		b.mu.Unlock()
		return b.exitErr
	}
	b.next++
	b.replies[b.next] = c
	m := map[string]any{"id": b.next, "method": method, "params": params}
	if session != "" {
		m["sessionId"] = session
	}
	body, err := json.Marshal(m)
	if err == nil {
		_, err = b.send.Write(append(body, 0))
	}
	b.mu.Unlock()
	if err != nil {
		return err
	}
	select {
	case r, ok := <-c:
		switch {
		case !ok:
			return fmt.Errorf("%s: the browser has exited", method)
		case r.Error != nil:
			return fmt.Errorf("%s: %s", method, r.Error.Message)
		case result == nil:
			return nil
		}
		return json.Unmarshal(r.Result, result)
	case <-time.After(timeout):
		return fmt.Errorf("%s: no response from the browser", method)
	}
}

type object = map[string]any

func (t *tab) must(method string, params object, result any) {
	t.t.Helper()
	if err := t.do(t.session, method, params, result); err != nil {
		t.t.Fatal(err)
	}
}

// open opens a URL in a new tab.
func (b *browser) open(url string) *tab {
	b.t.Helper()
	var target struct{ TargetID string }
	var session struct{ SessionID string }
	if err := b.do("", "Target.createTarget", object{"url": "about:blank"}, &target); err != nil {
		b.t.Fatal(err)
	}
	if err := b.do("", "Target.attachToTarget", object{"targetId": target.TargetID, "flatten": true}, &session); err != nil {
		b.t.Fatal(err)
	}
	t := &tab{browser: b, session: session.SessionID}
	b.mu.Lock()
	b.tabs[t.session] = t
	b.mu.Unlock()
	for _, domain := range []string{"Page", "Runtime", "Log"} {
		t.must(domain+".enable", object{}, nil)
	}
	t.size(1280, 800, false)
	t.navigate(url)
	return t
}

func (t *tab) navigate(url string) {
	t.t.Helper()
	t.must("Page.navigate", object{"url": url}, nil)
}

// size sets the size of the viewport in CSS pixels.
func (t *tab) size(width, height int, phone bool) {
	t.t.Helper()
	t.must("Emulation.setDeviceMetricsOverride", object{"width": width, "height": height, "deviceScaleFactor": 1, "mobile": phone}, nil)
}

// prefer emulates the system's preferred color scheme.
func (t *tab) prefer(scheme string) {
	t.t.Helper()
	t.must("Emulation.setEmulatedMedia", object{"features": []object{{"name": "prefers-color-scheme", "value": scheme}}}, nil)
}

// eval evaluates an expression on the page and awaits its value if it is a promise.
func (t *tab) eval(expression string, result any) error {
	var r struct {
		Result           struct{ Value json.RawMessage }
		ExceptionDetails *struct {
			Text      string
			Exception struct{ Description string }
		}
	}
	err := t.do(t.session, "Runtime.evaluate", object{"expression": expression, "awaitPromise": true, "returnByValue": true}, &r)
	switch {
	case err != nil:
		return err
	case r.ExceptionDetails != nil:
		return fmt.Errorf("%s: %s %s", expression, r.ExceptionDetails.Text, r.ExceptionDetails.Exception.Description)
	case result == nil || len(r.Result.Value) == 0:
		return nil
	}
	return json.Unmarshal(r.Result.Value, result)
}

// text returns the visible text of the page.
func (t *tab) text() (s string) {
	t.eval("document.body.innerText", &s)
	return s
}

// wait waits until an expression is true on the page.
func (t *tab) wait(what, expression string) {
	t.t.Helper()
	ctx, cancel := context.WithTimeout(t.t.Context(), timeout)
	defer cancel()
	for {
		var ok bool
		err := t.eval("!!("+expression+")", &ok)
		if ok {
			return
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			t.t.Fatalf("the page does not show %s (%v); it shows\n%.1500s\nerrors: %s", what, err, t.text(), strings.Join(t.takeErrors(), "\n"))
		}
	}
}

// press presses a key, such as "Enter", "ArrowDown" or "a".
func (t *tab) press(keys ...string) {
	t.t.Helper()
	codes := map[string]int{"Enter": 13, "Tab": 9, "Escape": 27, "ArrowDown": 40, "ArrowUp": 38, "Home": 36, "End": 35}
	for _, k := range keys {
		down := object{"type": "keyDown", "key": k, "code": k, "windowsVirtualKeyCode": codes[k]}
		if codes[k] == 0 {
			down["text"] = k
		} else if k == "Enter" {
			down["text"] = "\r"
		}
		t.must("Input.dispatchKeyEvent", down, nil)
		t.must("Input.dispatchKeyEvent", object{"type": "keyUp", "key": k, "code": k, "windowsVirtualKeyCode": codes[k]}, nil)
	}
}

// screenshot captures the viewport in the format "png" or "webp".
func (t *tab) screenshot(format string) []byte {
	t.t.Helper()
	var r struct{ Data string }
	t.must("Page.captureScreenshot", object{"format": format, "quality": 88}, &r)
	image, err := base64.StdEncoding.DecodeString(r.Data)
	if err != nil {
		t.t.Fatal(err)
	}
	return image
}
