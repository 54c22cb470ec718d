package diagnose

import (
	"cmp"
	"strings"
)

// Target holds the arguments of the commands that advice names. A field is empty if it is unknown.
type Target struct {
	Network string // the name of the network
	Group   string // the short ID of the group
	Store   string // the directory of the store
}

// Command returns a command line in double quotes. The template omits "mosaik", and its words NETWORK, GROUP and DIR stand for the
// fields of t. It must contain no user's text.
func (t Target) Command(template string) string {
	values := map[string]string{"NETWORK": t.Network, "GROUP": t.Group, "DIR": t.Store}
	words := strings.Split(template, " ")
	for i, word := range words {
		if value, ok := values[word]; ok {
			words[i] = ShellQuote(cmp.Or(value, word))
		}
	}
	return `"mosaik ` + strings.Join(words, " ") + `"`
}
