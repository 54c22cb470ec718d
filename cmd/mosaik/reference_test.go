package main

import (
	"cmp"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/cli"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/lockcmd"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/netflags"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

var update = flag.Bool("update", false, "regenerate docs/reference/commands.md")

const (
	moduleRoot    = "../.."
	referencePage = moduleRoot + "/docs/reference/commands.md"
)

// TestReferenceIsCurrent checks that docs/reference/commands.md matches the command tree. With -update, it writes the page.
func TestReferenceIsCurrent(t *testing.T) {
	t.Parallel()
	want := generateReference()
	if *update {
		if err := os.WriteFile(referencePage, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(referencePage)
	if err != nil {
		t.Fatal(err)
	}
	if strings.ReplaceAll(string(got), "\r\n", "\n") != want {
		t.Error(`docs/reference/commands.md is stale; run "go generate ./cmd/mosaik"`)
	}
}

// TestReferenceListsAllEnvVars checks that envVars lists exactly the MOSAIK_* variables that occur in non-test code,
// including the Python and JavaScript clients.
func TestReferenceListsAllEnvVars(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	pattern := regexp.MustCompile(`\bMOSAIK_[A-Z0-9_]+`)
	used := make(map[string]string) // from a variable to a file that mentions it
	err := filepath.WalkDir(moduleRoot, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && path != moduleRoot && (d.Name() == "testdata" || d.Name() == "vendor" || d.Name()[0] == '.'):
			return filepath.SkipDir
		case d.IsDir() || !isProductSource(d.Name()):
			return nil
		}
		source, err := os.ReadFile(path)
		for _, name := range pattern.FindAll(source, -1) {
			used[string(name)] = path
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range envVars {
		if used[v.name] == "" {
			t.Errorf("envVars lists %s, which no code uses", v.name)
		}
		delete(used, v.name)
	}
	for name, path := range used {
		t.Errorf(`%s uses %s; add it to envVars and run "go generate ./cmd/mosaik"`, path, name)
	}
}

// isProductSource reports whether the named file is Go, Python or JavaScript source, and not a test.
func isProductSource(name string) bool {
	return slices.Contains([]string{".go", ".py", ".js", ".mjs"}, filepath.Ext(name)) && !strings.Contains(name, "_test.")
}

// TestPackageCommentListsAllCommands checks that the package comment has a line for each top-level command.
func TestPackageCommentListsAllCommands(t *testing.T) {
	t.Parallel()
	source, err := os.ReadFile("main.go")
	if err != nil {
		t.Fatal(err)
	}
	var got, want []string
	for _, m := range regexp.MustCompile(`(?m)^//\t([a-z-]+)  `).FindAllSubmatch(source, -1) {
		got = append(got, string(m[1]))
	}
	for _, cmd := range visibleCommands(rootCommand()) {
		want = append(want, cmd.Name())
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("the package comment lists %q, want %q", got, want)
	}
}

// envVars describes the environment variables for the reference.
var envVars = []struct{ name, usedBy, meaning string }{
	{"MOSAIK_REACH", "every node", "The [reach](../operate/network.md#choose-a-reach): `host` (default), `lan` or `internet`."},
	{"MOSAIK_PEERS", "every node", "Comma-separated addresses of bootstrap peers."},
	{"MOSAIK_MEMBERS", "every node", "The [number of members](../operate/split-brain.md) of each group and collection that has no `ExpectMembers` option."},
	{"MOSAIK_DHT_ROUTERS", "every node", "Comma-separated addresses of DHT bootstrap routers, which replace the public routers."},
	{"MOSAIK_MEMORY_LIMIT", "every node", "The [memory limit](../operate/memory.md), such as `512MiB`, or `0` for none."},
	{"MOSAIK_ZONE", "every node", "The [zone](../operate/members.md#zones) of the node. By default, it has none."},
	{"MOSAIK_MDNS", "every node", "`off` disables Multicast DNS. The default is `on`."},
	{"MOSAIK_SECRET", "every node", "The [network secret](../operate/security.md#set-a-network-secret), which a node needs beyond loopback, with at least 16 characters. An empty value is an error."},
	{"MOSAIK_OPEN", "every node", "`on` lets a node without a secret reach other hosts, which can then join with only the network name."},
	{"MOSAIK_FORMER_SECRET", "every node", "A second network secret that the node accepts during a [rotation](../operate/secret-rotation.md). It may have any length."},
	{"MOSAIK_SECRET_OPTIONAL", "every node", "`on` also admits peers without a secret, while a secret is being added or removed. The default is `off`."},
	{"MOSAIK_REGISTRY", "every node", "The absolute path of the directory through which nodes on one host discover each other. " +
		"By default, nodes use both `$XDG_RUNTIME_DIR/mosaik` and `mosaik-UID` in the temporary directory."},
	{"MOSAIK_TMPDIR", "imports", "The directory for the [temporary files](../clients/import.md) of a large import. The default is the temporary directory."},
	{"MOSAIK_COLLECTION_SECRET", "`mosaik`", "The secret of the collections and locks that the command opens, or `none`. An empty value is an error."},
	{"MOSAIK_COLLECTION_FORMER_SECRET", "`mosaik`", "A second collection secret, or `none`, that the command accepts during a rotation. It requires `MOSAIK_COLLECTION_FIRST_SECRET`."},
	{"MOSAIK_COLLECTION_FIRST_SECRET", "`mosaik`", "The secret that the collections were created with, or `none`. The default is the current secret."},
	{"MOSAIK_LOCK_TOKEN", "`mosaik lock`", "The fencing token. `mosaik lock` sets the variable for the command that it runs."},
	{"MOSAIK_ENCLOSING_LOCKS", "`mosaik lock`", "It sets the variable for its command, so that a nested `mosaik lock` can report that it waits for the same lock."},
	{"MOSAIK_COMMAND_IDS", "`mosaik lock`, `mosaik serve`", "They set the variable for their command, and [recognize its processes](leases.md#the-processes-of-a-command) by it."},
	{"MOSAIK_WEB_TOKEN", "`mosaik node`, `mosaik web`, clients", "The [access token](../operate/http-access.md) for the HTTP API. An empty value is an error."},
	{"MOSAIK_WEB_TOKEN_FILE", "clients", "A [token file](security.md#token-files). The clients use its first token, and read it again when a server rejects the token."},
	{"MOSAIK_WEB_URL", "clients", "The URLs of the HTTP API, separated by commas. The default is `http://127.0.0.1:7070`."},
	{"MOSAIK_WEB_CA_FILE", "clients", "A PEM file with the certificate authorities to trust for HTTPS, instead of the system's."},
	{"MOSAIK_TESTNET_SEED", "package `testnet`", "The seed of a [simulated network](../guide/testing.md), to replay a failure. The default is random."},
	{"MOSAIK_TIER", "mosaik's own tests", "The [test tier](../../CONTRIBUTING.md): `default`, `ci` or `long`."},
	{"MOSAIK_NETLAB_PRIVATE", "mosaik's own tests", "Set by the test harness when it runs in a private network namespace."},
}

// exitCodes describes the exit codes for the reference.
var exitCodes = []struct {
	code             any
	command, meaning string
}{
	{0, "all", "Success."},
	{1, "all", "An error occurred, or a flag or argument is invalid. `doctor`, `ticket verify` and `tdx check` also use it for a failed check."},
	{exitInterrupted, "all", "SIGINT, SIGTERM or SIGHUP interrupted the command. Commands that run until they are stopped, such as `node`, exit with 0 instead."},
	{exitBrokenPipe, "all", "The reader of standard output exited."},
	{lockcmd.ExitLockLost, "`lock`", "The lock was lost while the child process was running."},
	{lockcmd.ExitLockTimeout, "`lock`", "The lock was not acquired within `--wait`, or not immediately with `--try`."},
	{lockcmd.ExitLockFailed, "`lock`", "The lock could not be acquired for another reason."},
	{lockcmd.ExitCannotStart, "`lock`", "The child process could not be started."},
	{lockcmd.ExitNotFound, "`lock`", "The program was not found."},
	{fmt.Sprintf("%d + n", cli.ExitSignalBase), "`lock`", "Signal n terminated the child process, or interrupted the wait for the lock. After SIGINT, `mosaik lock` dies from that signal, which a shell reports as 130."},
	{"any", "`lock`", "The exit code of the child process."},
}

const referenceHeader = `<!-- Generated by "go generate ./cmd/mosaik" from the help texts and cmd/mosaik/reference_test.go. DO NOT EDIT. -->

# Commands

This page lists the environment variables of mosaik, and the exit codes, commands and flags of the ~mosaik~ command.
The manual explains [backups](../operate/backup.md), [workers](../guide/jobs.md) and [schedules](../guide/jobs.md#run-a-job-on-a-schedule).

## Environment variables

"Every node" means the ~mosaik~ command and every program that calls ~mosaik.New~.
"Clients" are the Python and JavaScript clients.
A flag or option takes precedence over the corresponding variable.
Variables that take ~on~ and ~off~ also accept ~true~, ~false~, ~yes~, ~no~, ~1~ and ~0~.

| variable | used by | meaning |
|---|---|---|
`

// flagRow is the description of a flag. Commands share a flag if its rows are equal.
type flagRow struct{ name, syntax, defaultValue, meaning string }

// flagRows returns the flags of cmd, followed by the flags that all of its subcommands share.
func flagRows(cmd *cobra.Command) (rows []flagRow) {
	escaper := strings.NewReplacer("|", `\|`, "*", `\*`, "$", `\$`, "<", `\<`)
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		valueName, usage := pflag.UnquoteUsage(f)
		row := flagRow{name: f.Name, syntax: strings.TrimSpace("--" + f.Name + " " + valueName), meaning: escaper.Replace(usage)}
		if f.Shorthand != "" {
			row.syntax = "-" + f.Shorthand + ", " + row.syntax
		}
		if !slices.Contains([]string{"", "0", "0s", "false", "[]"}, f.DefValue) {
			row.defaultValue = "`" + f.DefValue + "`"
		}
		rows = append(rows, row)
	})
	subcommands := visibleCommands(cmd)
	if len(subcommands) == 0 {
		return rows
	}
	common := flagRows(subcommands[0])
	for _, sub := range subcommands[1:] {
		missing := without(common, flagRows(sub))
		common = without(common, missing)
	}
	return append(rows, common...)
}

// without returns the rows that are not in omit.
func without(rows, omit []flagRow) []flagRow {
	return slices.DeleteFunc(slices.Clone(rows), func(row flagRow) bool { return slices.Contains(omit, row) })
}

// sharedFlags is a set of flags that many commands have, and that has its own section.
type sharedFlags struct {
	title string
	rows  []flagRow
}

func newSharedFlags(title string, add func(*cobra.Command)) sharedFlags {
	cmd := new(cobra.Command)
	add(cmd)
	return sharedFlags{title, flagRows(cmd)}
}

// sharedHelp lists the paragraphs that the help of several commands has. Each gets its own section.
var sharedHelp = []struct{ title, prefix string }{
	{"Keys and values", "Keys and values are JSON."},
	{"Import formats", "The input is the output of export. With --key"},
	{"Group names", "GROUP is a group's name,"},
	{"Status requests", "The command joins the network as an unlisted node"},
}

// referenceWriter describes each flag and subcommand once, and links to that section where it occurs again.
type referenceWriter struct {
	strings.Builder
	shared         []sharedFlags
	flagSection    map[flagRow]string // the heading under which a flag is described
	commandSection map[string]string  // the heading of a subcommand, by its usage, help and flags
	paragraphs     map[string]string  // the paragraphs of sharedHelp, by title
}

// generateReference returns the contents of docs/reference/commands.md.
func generateReference() string {
	b := &referenceWriter{
		shared: []sharedFlags{
			newSharedFlags("Network flags", new(netflags.Network).Add),
			newSharedFlags("Collection access flags", new(netflags.Access).Add),
		},
		flagSection:    make(map[flagRow]string),
		commandSection: make(map[string]string),
		paragraphs:     make(map[string]string),
	}
	b.WriteString(strings.ReplaceAll(referenceHeader, "~", "`"))
	for _, v := range envVars {
		fmt.Fprintf(b, "| `%s` | %s | %s |\n", v.name, v.usedBy, v.meaning)
	}

	b.WriteString("\n## Exit codes\n\n| code | command | meaning |\n|---|---|---|\n")
	for _, e := range exitCodes {
		fmt.Fprintf(b, "| %v | %s | %s |\n", e.code, e.command, e.meaning)
	}

	b.WriteString("\n## Shared flags\n\nEvery command accepts `--help`. `mosaik --version` is the same as `mosaik version`.\n")
	b.WriteString("Flags that all subcommands of a command accept are listed once, under that command.\n")
	for _, s := range b.shared {
		fmt.Fprintf(b, "\n### %s\n", s.title)
		b.writeFlags(s.title, s.rows)
	}

	b.WriteString("\n## Commands\n\n| command | purpose |\n|---|---|\n")
	commands := visibleCommands(rootCommand())
	for _, cmd := range commands {
		fmt.Fprintf(b, "| %s | %s |\n", link("`"+cmd.Name()+"`", cmd.CommandPath()), cmd.Short)
	}
	for _, cmd := range commands {
		b.writeCommand(cmd, "###", nil)
	}

	b.WriteString("\n## Shared help\n")
	for _, h := range sharedHelp {
		if text := b.paragraphs[h.title]; text != "" {
			fmt.Fprintf(b, "\n### %s\n\n```\n%s\n```\n", h.title, text)
		}
	}
	return b.String()
}

// writeCommand writes the section for cmd without the inherited flags, followed by the sections for its subcommands.
func (b *referenceWriter) writeCommand(cmd *cobra.Command, heading string, inherited []flagRow) {
	fmt.Fprintf(b, "\n%s %s\n\n", heading, cmd.CommandPath())
	usage, help := cmd.UseLine(), cmp.Or(cmd.Long, cmd.Short)
	if cmd.HasSubCommands() {
		usage = cmd.CommandPath() + " COMMAND"
	}
	if strings.HasPrefix(cmd.CommandPath(), "mosaik completion") {
		help = cmd.Short // cobra's long help consists of installation instructions
	}
	b.writeHelp(usage, help)

	all := flagRows(cmd)
	own := without(all, inherited)
	var sets []string
	for _, s := range b.shared {
		if len(without(s.rows, own)) == 0 {
			sets = append(sets, link(strings.ToLower(s.title), s.title))
			own = without(own, s.rows)
		}
	}
	more := append(b.writeFlags(cmd.CommandPath(), own), sets...)
	if len(inherited) > 0 {
		parent := cmd.Parent().CommandPath()
		more = append(more, link(parent, parent))
	}
	if len(more) > 0 {
		fmt.Fprintf(b, "\nMore flags: %s.\n", strings.Join(more, ", "))
	}

	var repeated []string
	var distinct []*cobra.Command
	for _, sub := range visibleCommands(cmd) {
		key := fmt.Sprintln(sub.Use, sub.Short, sub.Long, flagRows(sub))
		if section, ok := b.commandSection[key]; ok {
			repeated = append(repeated, link("`"+sub.Name()+"`", section))
			continue
		}
		b.commandSection[key] = sub.CommandPath()
		distinct = append(distinct, sub)
	}
	if len(repeated) > 0 {
		fmt.Fprintf(b, "\n`%s` also has these subcommands, which work like the linked ones of another command: %s.\n", cmd.CommandPath(), strings.Join(repeated, ", "))
	}
	for _, sub := range distinct {
		b.writeCommand(sub, heading+"#", all)
	}
}

// writeHelp writes the usage and the help of a command, with links in place of the shared paragraphs.
func (b *referenceWriter) writeHelp(usage, help string) {
	own := strings.Split(strings.TrimSpace(help), "\n\n")
	var links []string
	for _, h := range sharedHelp {
		i := slices.IndexFunc(own, func(p string) bool {
			return strings.HasPrefix(p, h.prefix) && p == cmp.Or(b.paragraphs[h.title], p)
		})
		if i >= 0 {
			b.paragraphs[h.title] = own[i]
			own = slices.Delete(own, i, i+1)
			links = append(links, link(h.title, h.title))
		}
	}
	fmt.Fprintf(b, "```\nUsage: %s\n\n%s\n```\n", usage, strings.Join(own, "\n\n"))
	if len(links) > 0 {
		fmt.Fprintf(b, "\nSee %s.\n", strings.Join(links, " and "))
	}
}

// writeFlags writes a table of the flags that no earlier section describes, and returns links to the other flags.
func (b *referenceWriter) writeFlags(section string, rows []flagRow) (links []string) {
	header := "\n| flag | default | meaning |\n|---|---|---|\n"
	for _, row := range rows {
		if first, ok := b.flagSection[row]; ok {
			links = append(links, link("`--"+row.name+"`", first))
			continue
		}
		b.flagSection[row] = section
		fmt.Fprintf(b, "%s| `%s` | %s | %s |\n", header, row.syntax, row.defaultValue, row.meaning)
		header = ""
	}
	return links
}

// visibleCommands returns the subcommands that the help of cmd lists, sorted by name.
func visibleCommands(cmd *cobra.Command) []*cobra.Command {
	return slices.DeleteFunc(slices.Clone(cmd.Commands()), func(c *cobra.Command) bool { return !c.IsAvailableCommand() })
}

// link returns a Markdown link to a heading that consists of letters, hyphens and spaces.
func link(text, heading string) string {
	return fmt.Sprintf("[%s](#%s)", text, strings.ReplaceAll(strings.ToLower(heading), " ", "-"))
}
