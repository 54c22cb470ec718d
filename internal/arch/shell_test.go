package arch

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	shellPrompt  = regexp.MustCompile(`^\w*\$ `)
	shellQuoted  = regexp.MustCompile(`\\.|'[^']*'|"(\\.|[^"\\])*"`)
	shellComment = regexp.MustCompile(`(^|[\s;&|])#`)
)

// TestCommandsHaveNoComments checks the commands that a reader pastes from the documentation. By default, an interactive
// zsh has no comments: it passes the words of a trailing comment to the command, and runs a whole line as the command "#".
func TestCommandsHaveNoComments(t *testing.T) {
	t.Parallel()
	checked := 0
	walk(t, ".md", func(path, page string) {
		for _, line := range shellLines(page) {
			checked++
			if hasShellComment(line) {
				t.Errorf("%s has a comment in a command; move it into a sentence: %s", path, line)
			}
		}
	})
	if checked < 200 {
		t.Errorf("only %d lines of commands were found", checked)
	}
}

func TestShellCommentsAreDetected(t *testing.T) {
	t.Parallel()
	page := strings.Join([]string{
		"# Heading",
		"```", "# whole line", "ls # trailing", `echo "a # b" 'c # d' \# $# page#anchor`, "```",
		"  ```sh", "  echo 'a';# indented", "  ```",
		"```console", "host1$ ls \\", "  -l # continued", "# output", "$ ls # prompt", "```",
		"```python", "x = 1 # not a shell", "```",
	}, "\n")
	got := slices.DeleteFunc(shellLines(page), func(line string) bool { return !hasShellComment(line) })
	if want := []string{"# whole line", "ls # trailing", "echo 'a';# indented", "-l # continued", "$ ls # prompt"}; !slices.Equal(got, want) {
		t.Errorf("the lines with comments are %q, want %q", got, want)
	}
}

func hasShellComment(line string) bool {
	return shellComment.MatchString(shellQuoted.ReplaceAllString(line, "x"))
}

// shellLines returns the commands of a page's console sessions, and all lines of its code blocks for a shell or without a
// language.
func shellLines(page string) (lines []string) {
	for _, block := range fenced.FindAllString(page, -1) {
		fence, code, _ := strings.Cut(strings.TrimSpace(strings.TrimSuffix(block, "```")), "\n")
		language := strings.Trim(fence, "`\r")
		script := slices.Contains([]string{"", "sh", "bash", "zsh", "shell"}, language)
		continued := false
		for line := range strings.Lines(code) {
			line = strings.TrimSpace(line)
			if script || language == "console" && (continued || shellPrompt.MatchString(line)) {
				lines = append(lines, line)
				continued = strings.HasSuffix(line, `\`)
			}
		}
	}
	return lines
}
