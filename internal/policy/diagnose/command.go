package diagnose

import (
	"cmp"
	"slices"
	"strings"
)

// Command returns a command line in double quotes, whose content works as typed in a POSIX shell. The template omits "mosaik", has
// its flags after its arguments, and must contain no user's text. Each word %s in it stands for the next value.
func Command(template string, values ...string) string {
	words := strings.Split(template, " ")
	firstFlag := slices.IndexFunc(words, func(word string) bool { return strings.HasPrefix(word, "--") })
	if firstFlag < 0 {
		firstFlag = len(words)
	}
	firstDash := -1 // the first argument that would be parsed as a flag
	for i, word := range words {
		if word != "%s" {
			continue
		}
		if firstDash < 0 && i < firstFlag && strings.HasPrefix(values[0], "-") {
			firstDash = i
		}
		words[i], values = ShellQuote(values[0]), values[1:]
	}
	if firstDash >= 0 {
		words = slices.Concat(words[:firstDash], words[firstFlag:], []string{"--"}, words[firstDash:firstFlag])
	}
	return `"mosaik ` + strings.Join(words, " ") + `"`
}

// Target holds the arguments of the commands that advice names. A field is empty if it is unknown.
type Target struct {
	Network string // the name of the network
	Group   string // the short ID of the group
	Store   string // the directory of the store
}

// Command is like the function [Command] for a template whose words NETWORK, GROUP and DIR stand for the fields of t.
func (t Target) Command(template string) string {
	return namedCommand(template, map[string]string{"NETWORK": t.Network, "GROUP": t.Group, "DIR": t.Store})
}

// namedCommand is like Command for a template that names its values. The name of an empty value stays in the command.
func namedCommand(template string, byName map[string]string) string {
	var values []string
	words := strings.Split(template, " ")
	for i, word := range words {
		if value, ok := byName[word]; ok {
			words[i], values = "%s", append(values, cmp.Or(value, word))
		}
	}
	return Command(strings.Join(words, " "), values...)
}

// StoreDir returns the directory that the command "mosaik store" takes for a logstore.Store, or an empty string if it is unknown.
func StoreDir(store any) string {
	if s, ok := store.(interface{ Dir() string }); ok {
		return s.Dir()
	}
	return ""
}
