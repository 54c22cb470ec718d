package main

import (
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/collection"
	"github.com/mosaik-go/mosaik/collections"
)

// addSubcommandFunc adds a subcommand with the flags that all subcommands of a collection share.
type addSubcommandFunc func(use, short string, run collectionRunFunc) *cobra.Command

// addJobCommands adds the subcommands of "mosaik queue" that treat its entries as jobs.
func addJobCommands(add addSubcommandFunc) {
	var state string
	var summary, asJSON bool
	jobs := add("jobs NETWORK NAME", "Print each job with its state", func(cmd *cobra.Command, c collection.Config, _ []string) error {
		if summary {
			return collection.JobSummary(cmd.Context(), c, asJSON)
		}
		return collection.Jobs(cmd.Context(), c, state, asJSON)
	})
	jobs.Long = "Prints each job with its state, age and last error."
	jobs.Flags().StringVar(&state, "state", "", "print only the jobs in this `state`: ready, delayed, taken or failed")
	jobs.Flags().BoolVar(&summary, "summary", false, "print counts by state, the oldest ready job's wait and the last error")
	jobs.Flags().BoolVar(&asJSON, "json", false, "print JSON Lines, with values and complete errors")
	jobs.MarkFlagsMutuallyExclusive("state", "summary")

	add("retry NETWORK NAME KEY", "Make a failed (dead-letter) or delayed job ready", func(cmd *cobra.Command, c collection.Config, args []string) error {
		return collection.Retry(cmd.Context(), c, args[0])
	})
	add("retry-failed NETWORK NAME", "Make all dead letters ready", func(cmd *cobra.Command, c collection.Config, _ []string) error {
		n, err := collection.RetryFailed(cmd.Context(), c)
		return reportCount(cmd, n, "job", "retried", err)
	}).Long = "Makes all dead letters ready, and resets their attempts."
	add("purge-failed NETWORK NAME", "Remove all dead letters", func(cmd *cobra.Command, c collection.Config, _ []string) error {
		n, err := collection.PurgeFailed(cmd.Context(), c)
		return reportCount(cmd, n, "job", "removed", err)
	}).Long = "Removes all dead letters."
	add("pause NETWORK NAME", "Stop all workers from claiming jobs", func(cmd *cobra.Command, c collection.Config, _ []string) error {
		return collection.Pause(cmd.Context(), c, true)
	}).Long = "Stops all workers from claiming jobs. The queue still accepts jobs, and running jobs continue."
	add("resume NETWORK NAME", "Resume a paused queue", func(cmd *cobra.Command, c collection.Config, _ []string) error {
		return collection.Pause(cmd.Context(), c, false)
	})
	addPolicyCommand(add)
	addScheduleCommands(add)
}

func addPolicyCommand(add addSubcommandFunc) {
	var values collections.JobPolicy
	var asJSON bool
	cmd := add("policy NETWORK NAME", "Print or change the retry policy", func(cmd *cobra.Command, c collection.Config, _ []string) error {
		if !(values.Jitter >= 0 && values.Jitter <= 1) {
			return fmt.Errorf("--jitter: %v is not between 0 and 1", values.Jitter)
		}
		return collection.Policy(cmd.Context(), c, collection.PolicyChange{Values: values, IsSet: cmd.Flags().Changed}, asJSON)
	})
	cmd.Long = `Prints the queue's policy, which applies to all workers, after changing the settings that are given
as flags. A value of 0 restores a setting's default, except for --jitter.`
	addPolicyFlags(cmd.Flags(), &values)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the policy as JSON")
}

// addPolicyFlags adds a flag for each setting of a queue's policy.
func addPolicyFlags(flags *pflag.FlagSet, values *collections.JobPolicy) {
	flags.IntVar(&values.MaxAttempts, "max-attempts", 0, "`number` of attempts after which a job becomes a dead letter")
	flags.DurationVar(&values.Backoff, "backoff", 0, "delay after the first failed attempt; raises a lower maximum")
	flags.DurationVar(&values.MaxBackoff, "max-backoff", 0, "maximum delay between attempts")
	flags.Float64Var(&values.Multiplier, "multiplier", 0, "`factor` by which the delay grows with each attempt")
	flags.Float64Var(&values.Jitter, "jitter", 0, "`fraction` by which delays vary at random, from 0 to 1")
	flags.DurationVar(&values.FailedTTL, "failed-ttl", 0, "how long to keep a dead letter")
	flags.IntVar(&values.MaxFailed, "max-failed", 0, "`number` of dead letters to keep")
	flags.DurationVar(&values.ResultTTL, "result-ttl", 0, "how long to keep a completed job and its result")
	flags.Int64Var(&values.MaxResultBytes, "max-result-bytes", 0, "limit of the total size of the results, in `bytes`")
}
