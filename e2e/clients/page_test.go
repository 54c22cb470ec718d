//go:build unix

package clients

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
)

// The first program of the manual and its function that orders calls work as they are printed.
func TestJavaScriptPage(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/clients/javascript.md")
	check(t, err)
	program := "import assert from 'node:assert/strict';\n"
	for _, block := range regexp.MustCompile("(?s)```js\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		if strings.Contains(block[1], "prices") {
			program += strings.Replace(block[1], "mosaik-client", "./mosaik.mjs", 1)
		}
	}
	program += `
		await Promise.all(Array.from({ length: 50 }, (_, i) => [inOrder(() => prices.put(i, 1)), inOrder(() => prices.delete(i))]).flat());
		await assert.rejects(inOrder(() => prices.put("bad", NaN)));
		const left = [];
		await inOrder(async () => { for await (const [key] of prices.items()) left.push(key); });
		console.log("left:", left.join());`
	cmd := node.command(t, newStore(t, 1, "").nodes[0].url, "webserver")
	cmd.Env = append(cmd.Env, "MOSAIK_WEB_TOKEN="+token)
	check(t, os.WriteFile(filepath.Join(cmd.Dir, "webserver.mjs"), []byte(program), 0o600))
	script := proctest.Start(t, cmd)
	script.Expect("64000")
	script.Expect("^left: BTC$")
	script.Finish()
}

// The example that the Python page links to serves a fast browser completely, and disconnects a stalled one.
func TestPushEventsExample(t *testing.T) {
	t.Parallel()
	cmd := python.command(t, newStore(t, 1, "").nodes[0].url, "browsers")
	cmd.Env = append(cmd.Env, "MOSAIK_WEB_TOKEN="+token)
	check(t, copyFile("../../examples/push_events.py", cmd.Dir))
	script := proctest.Start(t, cmd)
	script.Expect("^disconnected after 1000$")
	script.Finish()
}
