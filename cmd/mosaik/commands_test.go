package main

import (
	"cmp"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
	"github.com/mosaik-go/mosaik/status"
)

// These tests check that every command that a status, a log, an error or an alert prints works as typed.

var (
	// printedCommand matches a command in quotes, or at the end of a line.
	printedCommand = regexp.MustCompile(`["“` + "`" + `]mosaik ((?:'[^']*'|\\'|[^"”'` + "`" + `])+)["”` + "`" + `]|(?m:(?:^ +|run on that host: )mosaik (.+))`)
	// commandName matches the phrases that use a command as a name, and do not ask the reader to run it.
	commandName = regexp.MustCompile(`"mosaik node" process|(flags? of|address of a) "mosaik [a-z ]+"|give "mosaik web" or "mosaik node" a token|` +
		`"mosaik [a-z]+" (wrote|created it)|“mosaik web” may have printed|\ba mosaik [a-z]+|and mosaik version`)

	shellWord   = regexp.MustCompile(`(?:'[^']*'|\\'|[^ '])+`)
	shellQuoted = regexp.MustCompile(`'([^']*)'|\\(')`)
	plainWord   = regexp.MustCompile(`^[\w./:@=-]*$`)
	placeholder = regexp.MustCompile(`^[A-Z]{3,}\b`)
)

// printedCommands returns the commands in a text, without the word "mosaik".
func printedCommands(text string) (lines []string) {
	for _, match := range printedCommand.FindAllStringSubmatch(commandName.ReplaceAllString(text, ""), -1) {
		lines = append(lines, match[1]+match[2])
	}
	return lines
}

// shellSplit returns the arguments that a shell makes of a line. It fails if the line has a special character outside single quotes.
func shellSplit(line string) (args []string, _ error) {
	for _, word := range shellWord.FindAllString(line, -1) {
		if !plainWord.MatchString(shellQuoted.ReplaceAllString(word, "")) {
			return nil, fmt.Errorf("%s is not quoted", word)
		}
		args = append(args, shellQuoted.ReplaceAllString(word, "$1$2"))
	}
	return args, nil
}

// parseCommand returns the subcommand that args select, with its flags parsed.
func parseCommand(args []string) (*cobra.Command, error) {
	cmd, rest, err := rootCommandFor(args).Find(args)
	if err != nil {
		return nil, err
	}
	cmd.InitDefaultHelpFlag()
	return cmd, cmd.ParseFlags(rest)
}

// checkCommand returns an error unless a line is a complete command.
func checkCommand(line string) error {
	args, err := shellSplit(line)
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(args, placeholder.MatchString); i >= 0 {
		return fmt.Errorf("%s is a placeholder", args[i])
	}
	cmd, err := parseCommand(args)
	if err != nil {
		return err
	}
	flags, path := cmd.Flags(), cmd.CommandPath()
	switch { // The commands check the conditions for single paths only when they run.
	case flags.Changed("help") && flags.NArg() == 0:
		return nil
	case cmd.HasSubCommands():
		return errors.New("the subcommand is missing or unknown")
	case path == "mosaik recover" && flags.Changed("all") == (flags.NArg() > 1):
		return errors.New("it needs either a group or --all")
	case path == "mosaik restore" && flags.Changed("data") == flags.Changed("network"):
		return errors.New("it needs either --data or --network")
	case (path == "mosaik log seek" || path == "mosaik log forget") && flags.Changed("cursor") == flags.Changed("workers"):
		return errors.New("it needs either --cursor or --workers")
	case path == "mosaik store delete" && !flags.Changed("yes"):
		return errors.New("it deletes nothing without --yes")
	}
	return cmp.Or(cmd.ValidateArgs(flags.Args()), cmd.ValidateRequiredFlags(), cmd.ValidateFlagGroups())
}

// checkText checks the commands in a text, and returns their number.
func checkText(t *testing.T, where, text string) int {
	t.Helper()
	lines := printedCommands(text)
	for _, line := range lines {
		if err := checkCommand(line); err != nil {
			t.Errorf("%s: mosaik %s: %v", where, line, err)
		}
	}
	return len(lines)
}

func TestCheckCommandRejectsIncompleteCommands(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"queue retry-failed":              "NETWORK and NAME are missing",
		"queue retry shop":                "NAME and KEY are missing",
		"queue redo shop mails":           "unknown",
		"queue redo --help":               "unknown",
		"queue policy shop mails --max":   "unknown flag",
		"queue jobs shop new mails":       "unexpected argument",
		"queue jobs shop -mails":          "unknown shorthand",
		"queue jobs shop $mails":          "not quoted",
		"store list DATA/store":           "placeholder",
		"store delete data/store 0123abc": "--yes",
		"recover shop":                    "--all",
	} {
		if err := checkCommand(line); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got the error %v, want %q", line, err, want)
		}
	}
}

// awkwardName needs quotes in a shell, and looks like a flag and like a placeholder.
const awkwardName = `-bob's "$x" NAME`

func TestAdviceHasCompleteCommands(t *testing.T) {
	t.Parallel()
	log := status.Collection{Kind: "log", Name: awkwardName, Log: new(status.LogSummary)}
	checked := checkText(t, "unmet requirement", diagnose.ForReason(status.CodeNotAllowed, "a requirement is not met").Text(awkwardName))
	for _, code := range statusCodes(t) {
		for _, kind := range []string{"cursor", "workers"} {
			// The advice for a recovery differs if the group is online.
			g := status.Group{ID: id.Of("group"), Name: awkwardName, History: "h", Code: code, Online: kind == "cursor"}
			text := diagnose.For(code).About(log, &status.LogConsumer{Kind: kind, Name: awkwardName}).Text(awkwardName, g)
			checked += checkText(t, string(code), text)
		}
	}
	if checked < 50 {
		t.Errorf("found only %d commands", checked)
	}
}

func TestAlertsAndDashboardHaveCompleteCommands(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob(moduleRoot + "/web/page/*.*")
	if err != nil {
		t.Fatal(err)
	}
	comment, action := regexp.MustCompile(`(?m)^\s*(#|//|/?\*).*`), regexp.MustCompile(`\{\{.*?\}\}`)
	checked := 0
	for _, file := range append(files, moduleRoot+"/deploy/prometheus/mosaik.rules.yml") {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if filepath.Ext(file) != ".go" {
			text := action.ReplaceAllString(comment.ReplaceAllString(string(source), ""), "x")
			checked += checkText(t, file, strings.Join(strings.Fields(text), " "))
		}
	}
	if checked < 20 {
		t.Errorf("found only %d commands", checked)
	}
}

// TestSourceHasCompleteCommands checks the string literals of the product. It skips the help, whose usage lines have placeholders,
// and the table of advice, which has its own test.
func TestSourceHasCompleteCommands(t *testing.T) {
	t.Parallel()
	root := rootCommand()
	var names []string
	for _, cmd := range root.Commands() {
		names = append(names, cmd.Name())
	}
	s := sourceChecker{T: t, files: token.NewFileSet(), help: helpTexts(root), unquoted: regexp.MustCompile(` mosaik (` + strings.Join(names, "|") + `)\b.*`)}
	err := filepath.WalkDir(moduleRoot, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		switch name := d.Name(); {
		case d.IsDir() && path != moduleRoot && (name[0] == '.' || slices.Contains([]string{"bench", "e2e", "testdata", "testutil", "tools"}, name)):
			return filepath.SkipDir
		case filepath.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go") || strings.HasSuffix(filepath.ToSlash(path), "diagnose/advice.go"):
			return nil
		}
		file, err := parser.ParseFile(s.files, path, nil, parser.SkipObjectResolution)
		if err == nil {
			ast.Inspect(file, s.visit)
		}
		return err
	})
	if err != nil || s.checked < 40 {
		t.Errorf("found %d commands: %v", s.checked, err)
	}
}

// helpTexts returns the descriptions of a command, its flags and its subcommands.
func helpTexts(cmd *cobra.Command) string {
	texts := []string{cmd.Short, cmd.Long, cmd.Example}
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) { texts = append(texts, f.Usage) })
	for _, sub := range cmd.Commands() {
		texts = append(texts, helpTexts(sub))
	}
	return strings.Join(texts, "\n")
}

// sourceChecker checks the commands in Go source.
type sourceChecker struct {
	*testing.T
	files    *token.FileSet
	help     string
	unquoted *regexp.Regexp // matches a command in running text
	checked  int
}

var formatVerb = regexp.MustCompile(`%(\[\d\])?[sdvq]`)

func (s *sourceChecker) visit(node ast.Node) bool {
	switch node := node.(type) {
	case *ast.FuncDecl: // These functions implement the templates.
		return !strings.Contains(filepath.ToSlash(s.files.Position(node.Pos()).Filename), "diagnose/") || !slices.Contains([]string{"Command", "Text"}, node.Name.Name)
	case *ast.CallExpr:
		if types.ExprString(node.Fun) == "regexp.MustCompile" {
			return false
		}
		if template, ok := commandTemplate(node); ok {
			s.checkTemplate(s.files.Position(node.Pos()).String(), template, len(node.Args)-1)
		}
	case *ast.BasicLit, *ast.BinaryExpr:
		parts := operands(node.(ast.Expr))
		s.checkString(s.files.Position(node.Pos()).String(), parts)
		for _, part := range parts {
			if _, isLiteral := part.(*ast.BasicLit); !isLiteral && part != node {
				ast.Inspect(part, s.visit)
			}
		}
		return len(parts) == 1
	}
	return true
}

// checkTemplate checks a template that has the given number of values, or else is for a diagnose.Target.
func (s *sourceChecker) checkTemplate(where, template string, values int) {
	switch {
	case strings.Count(template, "%s") != values:
		s.Errorf("%s: %q has %d values", where, template, values)
	case values > 0:
		s.checked += checkText(s.T, where, diagnose.Command(template, slices.Repeat([]string{awkwardName}, values)...))
	default:
		s.checked += checkText(s.T, where, diagnose.Target{Network: awkwardName, Group: "0123456789", Store: awkwardName}.Command(template))
	}
}

// checkString checks the concatenation of parts. A variable or a format verb counts as one word.
func (s *sourceChecker) checkString(where string, parts []ast.Expr) {
	text := ""
	for _, part := range parts {
		literal, _ := stringValue(part)
		text += cmp.Or(literal, "x")
	}
	isNotHelp := func(part ast.Expr) bool {
		literal, _ := stringValue(part)
		return !strings.Contains(s.help, literal)
	}
	if !strings.Contains(text, "mosaik ") || !slices.ContainsFunc(parts, isNotHelp) {
		return
	}
	text = formatVerb.ReplaceAllString(text, "x")
	s.checked += checkText(s.T, where, text)
	if command := s.unquoted.FindString(printedCommand.ReplaceAllString(commandName.ReplaceAllString(text, ""), "")); command != "" {
		s.Errorf("%s:%s: use diagnose.Command, or put the command in double quotes", where, command)
	}
}

// commandTemplate returns the template in a call of diagnose.Command or diagnose.Target.Command.
func commandTemplate(call *ast.CallExpr) (template string, ok bool) {
	name, _ := call.Fun.(*ast.Ident)
	if selector, ok := call.Fun.(*ast.SelectorExpr); ok && fmt.Sprint(selector.X) != "exec" {
		name = selector.Sel
	}
	if name == nil || name.Name != "Command" || len(call.Args) == 0 {
		return "", false
	}
	for _, part := range operands(call.Args[0]) {
		literal, isLiteral := stringValue(part)
		template, ok = template+cmp.Or(literal, "x"), ok || isLiteral
	}
	return template, ok
}

// operands returns the operands of a sum, or else the expression itself.
func operands(e ast.Expr) []ast.Expr {
	if sum, ok := e.(*ast.BinaryExpr); ok && sum.Op == token.ADD {
		return append(operands(sum.X), operands(sum.Y)...)
	}
	return []ast.Expr{e}
}

// stringValue returns the value of a string literal.
func stringValue(e ast.Expr) (string, bool) {
	literal, ok := e.(*ast.BasicLit)
	if !ok || literal.Kind != token.STRING {
		return "", false
	}
	value, err := strconv.Unquote(literal.Value)
	return value, err == nil
}
