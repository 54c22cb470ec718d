package inspect

import (
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// lineWidth is the column at which text is wrapped. Tables should fit into it too.
const lineWidth = 98

// none is the cell for a missing value.
const none = "-"

// commandPrefix precedes a shell command at the end of a note, such as the command that restores dropped writes.
const commandPrefix = "run on that host: "

// unbreakable matches a word, or a command in double quotes, which must stay on one line to be pasted.
var unbreakable = regexp.MustCompile(`\S*"mosaik (?:'[^']*'|\\'|[^"'])*"\S*|\S+`)

// plainSpace maps all white space to a blank.
func plainSpace(r rune) rune {
	if unicode.IsSpace(r) {
		return ' '
	}
	return r
}

// wrap starts each text on a new line and wraps it between words. A command at the end of a text gets a line of its own and stays
// intact, so that it can be pasted.
func wrap(indent string, texts []string) string {
	var b strings.Builder
	for _, text := range texts {
		var command string
		// A note comes from a peer, and its line breaks must not reach the terminal.
		if i := strings.Index(text, commandPrefix); i >= 0 && !strings.ContainsFunc(text, unicode.IsControl) {
			text, command = text[:i+len(commandPrefix)], indent+"    "+text[i+len(commandPrefix):]+"\n"
		}
		line := indent
		for _, word := range unbreakable.FindAllString(strings.Map(plainSpace, text), -1) {
			if len(line) > len(indent) && utf8.RuneCountInString(line)+1+utf8.RuneCountInString(word) > lineWidth {
				b.WriteString(line + "\n")
				line = indent + "  "
			}
			if strings.TrimSpace(line) != "" {
				line += " "
			}
			line += word
		}
		b.WriteString(line + "\n" + command)
	}
	return b.String()
}

// Address returns the host and port of a node's first multiaddr.
func Address(addrs []string) string {
	if len(addrs) == 0 {
		return none
	}
	return transport.Endpoint(addrs[0])
}

// truncateLabel shortens a label to a width, and keeps the id at its end.
func truncateLabel(label string, width int) string {
	name, id := label, ""
	if i := strings.LastIndex(label, " ("); i >= 0 {
		name, id = label[:i], label[i:]
	}
	if room := width - utf8.RuneCountInString(id); utf8.RuneCountInString(name) > room {
		name = string([]rune(name)[:max(1, room-1)]) + "…"
	}
	return name + id
}
