package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/netflags"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/subprocess"
	"github.com/mosaik-go/mosaik/functions"
)

func callCommand() *cobra.Command {
	var flags netflags.Network
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "call NETWORK FUNCTION [JSON]",
		Short: "Call a function and print its response",
		Long: `Calls a function by name. The argument and the response are JSON. Strings and bytes need no quotes,
and a string response is printed without quotes. If the argument is omitted, the function receives
null or an empty string.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			opts, err := flags.Options()
			if err != nil {
				return err
			}
			net, err := mosaik.New(cmd.Context(), args[0], opts...)
			if err != nil {
				return err
			}
			defer net.Close()
			request := ""
			if len(args) > 2 {
				request = args[2]
			}
			for response, err := range functions.CallJSON(cmd.Context(), net, args[1], request, functions.Timeout(timeout)) {
				if err != nil {
					return err
				}
				var text string
				if strings.HasPrefix(response, `"`) && json.Unmarshal([]byte(response), &text) == nil {
					response = strings.TrimSuffix(text, "\n")
				}
				if _, err := fmt.Fprintln(cmd.OutOrStdout(), response); err != nil {
					return err
				}
			}
			return nil
		},
	}
	flags.Add(cmd)
	cmd.Flags().DurationVar(&timeout, "timeout", 30*time.Second, "how long to wait for a handler and its response")
	return cmd
}

func serveCommand() *cobra.Command {
	var flags netflags.Network
	var concurrency int
	cmd := &cobra.Command{
		Use:   "serve NETWORK FUNCTION COMMAND...",
		Short: "Serve a function by running a command for each call",
		Long: `Serves a function from string to string. Each call runs COMMAND, which reads the request from
standard input and writes the response to standard output. If COMMAND fails, the caller receives its
standard error. Put -- before a command that has flags:

  mosaik serve my-network upper -- tr a-z A-Z
  mosaik call my-network upper hello

If a call is canceled or mosaik dies, COMMAND ends with all processes that it has started.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			opts, err := flags.Options()
			if err != nil {
				return err
			}
			if _, err := exec.LookPath(args[2]); err != nil {
				return err
			}
			var supervisor subprocess.Supervisor
			defer supervisor.Close()
			net, err := mosaik.New(cmd.Context(), args[0], opts...)
			if err != nil {
				return err
			}
			defer net.Close()
			_, err = functions.Serve(net, args[1], func(ctx context.Context, request string) (string, error) {
				return supervisor.Run(ctx, args[2:], request)
			}, functions.Concurrency(concurrency))
			if err != nil {
				return err
			}
			fmt.Fprintf(cmd.ErrOrStderr(), "serving %q as %s\n", args[1], net.Discovery().Describe(net.ID()))
			<-cmd.Context().Done()
			return nil
		},
	}
	flags.Add(cmd)
	cmd.Flags().IntVar(&concurrency, "at-once", 4, "maximum number of concurrent calls; each call runs one process")
	return cmd
}
