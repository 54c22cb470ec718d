// Package cli provides what the subcommands share: usage texts, argument checks, standard streams and exit codes.
package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/mosaik-go/mosaik/internal/base/input"
)

// helpWidth is the column at which flag descriptions wrap.
const helpWidth = 98

// printUsage prints the usage line, the subcommands and the flags of cmd.
//
// The command does not use cobra's templates. Package text/template calls methods by name, so the linker would keep all
// exported methods of all packages, which makes the program much larger on disk and in memory.
func printUsage(cmd *cobra.Command) error {
	var b strings.Builder
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(&b, "Usage:\n  %s COMMAND\n\nCommands:\n", cmd.CommandPath())
		listCommands(&b, cmd, "")
		for _, group := range cmd.Groups() {
			fmt.Fprintf(&b, "%s:\n", group.Title) // Scripts read the list up to the first empty line.
			listCommands(&b, cmd, group.ID)
		}
	} else {
		fmt.Fprintf(&b, "Usage:\n  %s\n", cmd.UseLine())
	}
	if cmd.HasAvailableLocalFlags() {
		fmt.Fprintf(&b, "\nFlags:\n%s\n", flagUsages(cmd.LocalFlags()))
	}
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(&b, "\n\"%s COMMAND --help\" shows the help for a command.\n", cmd.CommandPath())
	}
	_, err := io.WriteString(cmd.OutOrStderr(), b.String())
	return err
}

// flagUsages describes the flags. It omits the "[=true|false]" that pflag appends to the names of Boolean flags.
func flagUsages(flags *pflag.FlagSet) string {
	shown := pflag.NewFlagSet("", pflag.ContinueOnError)
	shown.SortFlags = flags.SortFlags
	flags.VisitAll(func(f *pflag.Flag) {
		plain := *f
		if f.Value.Type() == "bool" {
			plain.Value = struct{ pflag.Value }{f.Value} // This hides the method IsBoolFlag.
		}
		shown.AddFlag(&plain)
	})
	return strings.TrimRight(shown.FlagUsagesWrapped(helpWidth), " \n")
}

// listCommands lists the subcommands of cmd that are in a group.
func listCommands(b *strings.Builder, cmd *cobra.Command, groupID string) {
	for _, c := range cmd.Commands() {
		if c.IsAvailableCommand() && c.GroupID == groupID {
			fmt.Fprintf(b, "  %-*s  %s\n", c.NamePadding(), c.Name(), c.Short)
		}
	}
}

// flagTypeNames maps a pflag type to its description in error messages.
var flagTypeNames = map[string]string{"int": "a number", "float64": "a number", "duration": "a duration such as 5s or 2m", "bool": "true or false"}

// ConfigureUsage sets the usage text and the flag error handler of cmd and its subcommands, and makes each command
// validate its arguments against its usage line.
func ConfigureUsage(cmd *cobra.Command) {
	cmd.SetUsageFunc(printUsage)
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if cmd.HasSubCommands() && cmd.Flags().NArg() > 0 { // the flag may be valid for the intended subcommand
			return unknownCommand(cmd, cmd.Flags().Arg(0))
		}
		if e, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
			err = fmt.Errorf("--%s: %q is not %s", e.GetFlag().Name, e.GetValue(), cmp.Or(flagTypeNames[e.GetFlag().Value.Type()], "a valid value"))
		}
		if e, ok := errors.AsType[*pflag.NotExistError](err); ok {
			if short := e.GetSpecifiedShortnames(); short != "" {
				return fmt.Errorf("unknown flag -%s; put -- before arguments that start with a dash", short)
			}
		}
		return fmt.Errorf("%w\n\"%s --help\" lists the flags", err, cmd.CommandPath())
	})
	cmd.SuggestFor = synonyms[cmd.Name()]
	for _, c := range cmd.Commands() {
		ConfigureUsage(c)
	}
	switch {
	case cmd.HasSubCommands():
		cmd.Args = cobra.ArbitraryArgs
		cmd.RunE = func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cmd.Help()
			}
			return unknownCommand(cmd, args[0])
		}
	default:
		cmd.Args = func(cmd *cobra.Command, args []string) error {
			if err := cmp.Or(checkEmptyFlags(cmd), checkNegativeFlags(cmd)); err != nil {
				return err
			}
			if err := checkArgs(cmd.Use, args); err != nil {
				return fmt.Errorf("%w\nusage: %s", err, cmd.UseLine())
			}
			return nil
		}
	}
}

// synonyms maps a command name to other words that users may type for it. Cobra already suggests similar spellings.
var synonyms = map[string][]string{
	"get": {"list", "ls", "read", "show"}, "put": {"add", "set", "push", "write"}, "delete": {"remove", "rm", "del"},
	"pub": {"publish", "write", "send"}, "sub": {"subscribe", "read", "watch"}, "watch": {"follow", "tail"},
	"append": {"put", "add", "write"}, "read": {"get", "cat"}, "tail": {"follow", "watch"}, "cursors": {"info", "lag", "workers"},
	"node": {"start", "run", "join"}, "status": {"info", "show"}, "peers": {"nodes", "members"},
}

func unknownCommand(cmd *cobra.Command, name string) error {
	hint := ""
	cmd.SuggestionsMinimumDistance = 2 // edit distance
	if similar := slices.Compact(cmd.SuggestionsFor(name)); len(similar) > 0 {
		hint = fmt.Sprintf(": did you mean %s?", strings.Join(similar[:min(len(similar), 3)], " or "))
	}
	return fmt.Errorf("unknown command %q%s\n\"%s --help\" lists the commands", name, hint, cmd.CommandPath())
}

// allowEmptyAnnotation marks the flags whose value may be empty.
const allowEmptyAnnotation = "mosaik_emptiable"

// AllowEmpty exempts the named flags from [checkEmptyFlags].
func AllowEmpty(cmd *cobra.Command, names ...string) {
	for _, name := range names {
		if err := cmd.Flags().SetAnnotation(name, allowEmptyAnnotation, []string{}); err != nil {
			panic(err) // the flag is not defined
		}
	}
}

// checkEmptyFlags rejects flags with an empty value, such as --secret "$SECRET" when the variable is not set. The command
// would otherwise run as if the flag were absent.
func checkEmptyFlags(cmd *cobra.Command) (err error) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		values := []string{f.Value.String()}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		empty := slices.ContainsFunc(values, func(v string) bool { return input.Setting(v) == "" })
		if _, allowed := f.Annotations[allowEmptyAnnotation]; err == nil && empty && !allowed {
			err = fmt.Errorf("--%s is empty; omit the flag, or set the variable that it comes from", f.Name)
		}
	})
	return err
}

// checkNegativeFlags rejects negative numbers and durations, which no flag accepts.
func checkNegativeFlags(cmd *cobra.Command) (err error) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if t := f.Value.Type(); err == nil && (t == "int" || t == "duration") && strings.HasPrefix(f.Value.String(), "-") {
			err = fmt.Errorf("--%s: %s is negative", f.Name, f.Value)
		}
	})
	return err
}

// dataArgs lists the arguments that carry user data and may therefore be empty.
var dataArgs = []string{"KEY", "ELEMENT", "VALUE", "VALUE...", "JSON"}

// checkArgs validates args against a usage line such as "delete DIR GROUP...". Arguments in brackets are optional.
func checkArgs(use string, args []string) error {
	names := strings.Fields(use)[1:]
	var missing []string
	for i, name := range names {
		switch plain := strings.TrimSuffix(name, "..."); {
		case i < len(args) && args[i] == "" && !slices.Contains(dataArgs, strings.Trim(plain, "[]")):
			return fmt.Errorf("%s is empty", strings.Trim(plain, "[]."))
		case i >= len(args) && !strings.HasPrefix(name, "["):
			missing = append(missing, plain)
		}
	}
	switch n := len(missing); {
	case n == 1:
		return errors.New(missing[0] + " is missing")
	case n > 1:
		return errors.New(strings.Join(missing[:n-1], ", ") + " and " + missing[n-1] + " are missing")
	case len(args) > len(names) && (len(names) == 0 || !strings.Contains(names[len(names)-1], "...")):
		return fmt.Errorf("unexpected argument %q", args[len(names)])
	}
	return nil
}
