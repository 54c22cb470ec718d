package inspect

import (
	"strings"
	"unicode/utf8"

	"github.com/mosaik-go/mosaik/internal/transport"
)

// lineWidth is where sentences break, and what tables should fit into.
const lineWidth = 98

// none stands for a value that there is not.
const none = "-"

// sentences returns each text on lines of its own, broken between words.
func sentences(indent string, texts []string) string {
	var b strings.Builder
	for _, text := range texts {
		line := indent
		for word := range strings.FieldsSeq(text) {
			if len(line) > len(indent) && utf8.RuneCountInString(line)+1+utf8.RuneCountInString(word) > lineWidth {
				b.WriteString(line + "\n")
				line = indent + "  "
			}
			if strings.TrimSpace(line) != "" {
				line += " "
			}
			line += word
		}
		b.WriteString(line + "\n")
	}
	return b.String()
}

// Address returns host and port of the first of a node's multiaddrs.
func Address(addrs []string) string {
	if len(addrs) == 0 {
		return none
	}
	return transport.Endpoint(addrs[0])
}

// fit cuts a label to a width, and keeps the id at its end.
func fit(label string, most int) string {
	name, id := label, ""
	if i := strings.LastIndex(label, " ("); i >= 0 {
		name, id = label[:i], label[i:]
	}
	if room := most - utf8.RuneCountInString(id); utf8.RuneCountInString(name) > room {
		name = string([]rune(name)[:max(1, room-1)]) + "…"
	}
	return name + id
}
