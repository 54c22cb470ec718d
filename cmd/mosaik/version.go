package main

import (
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"
)

func versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version",
		RunE:  func(cmd *cobra.Command, _ []string) error { return printVersion(cmd) },
	}
}

// addVersionFlag adds --version to the root command, which must be runnable. Cobra's own flag needs a template for this
// output; see [cli.ConfigureUsage].
func addVersionFlag(root *cobra.Command) {
	requested, run := root.Flags().BoolP("version", "v", false, "version for mosaik"), root.RunE
	root.RunE = func(cmd *cobra.Command, args []string) error {
		if *requested {
			return printVersion(cmd)
		}
		return run(cmd, args)
	}
}

func printVersion(cmd *cobra.Command) error {
	_, err := fmt.Fprintf(cmd.OutOrStdout(), "mosaik %s\n", version())
	return err
}

// version returns the module version, the Go version and the platform.
func version() string {
	module := "(devel)"
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" {
		module = info.Main.Version
	}
	return fmt.Sprintf("%s %s %s/%s", module, runtime.Version(), runtime.GOOS, runtime.GOARCH)
}
