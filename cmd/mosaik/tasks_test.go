package main

import (
	"strings"
	"testing"
)

func TestHelpGroupsCommands(t *testing.T) {
	t.Parallel()
	root := rootCommand()
	_, list, _ := strings.Cut(root.UsageString(), "\nCommands:\n")
	list, _, _ = strings.Cut(list, "\n\n")
	for _, cmd := range root.Commands() {
		if cmd.IsAvailableCommand() && strings.Count(list, "\n  "+cmd.Name()+" ") != 1 {
			t.Errorf("the help does not list %s exactly once", cmd.Name())
		}
	}
	if _, other, _ := strings.Cut(list, "Other:"); strings.Count(other, "\n") != 2 {
		t.Errorf("only completion and version may have no task:\n%s", list)
	}
}

func TestHelpShowsBooleanFlagsWithoutValues(t *testing.T) {
	t.Parallel()
	for _, cmd := range rootCommand().Commands() {
		if usage := cmd.UsageString(); strings.Contains(usage, "true|false") || strings.Contains(usage, "default false") {
			t.Errorf("the help shows the values of a Boolean flag:\n%s", usage)
		}
	}
}
