package main

import (
	_ "time/tzdata" // A node computes the ticks of schedules even on a host without a time zone database.

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/collection"
	"github.com/mosaik-go/mosaik/collections"
)

// addScheduleCommands adds the subcommands of "mosaik queue" for stored schedules.
func addScheduleCommands(add addSubcommandFunc) {
	var asJSON bool
	add("schedules NETWORK NAME", "Print the stored schedules with their next ticks", func(cmd *cobra.Command, c collection.Config, _ []string) error {
		return collection.Schedules(cmd.Context(), c, asJSON)
	}).Flags().BoolVar(&asJSON, "json", false, "print JSON Lines")

	var spec collections.ScheduleSpec
	var job collection.ScheduleJob
	set := add("set-schedule NETWORK NAME SCHEDULE VALUE", "Store a schedule that enqueues a job at each tick", func(cmd *cobra.Command, c collection.Config, args []string) error {
		spec.Name, job.Value = args[0], args[1]
		return collection.SetSchedule(cmd.Context(), c, spec, job)
	})
	set.Long = `Stores a schedule, or replaces the one with the same name. The nodes that have the queue enqueue
a job with the value once for each tick. SCHEDULE is the name. Specify either --cron or --every:

  mosaik queue set-schedule shop jobs nightly report --cron @daily`
	flags := set.Flags()
	flags.StringVar(&spec.Cron, "cron", "", "cron `expression` with five fields, or a descriptor such as @daily")
	flags.StringVar(&spec.TimeZone, "time-zone", "", "IANA `name` of the time zone of --cron; UTC by default")
	flags.DurationVar(&spec.Every, "every", 0, "interval between ticks, instead of --cron")
	flags.IntVar(&spec.CatchUp, "catch-up", 1, "`number` of missed ticks to enqueue after an outage")
	flags.StringVar(&job.Key, "key", "", "`key` of the jobs, to which the tick is appended; the schedule's name by default")
	flags.StringVar(&job.Priority, "priority", "0", "`priority` of the jobs")
	flags.BoolVar(&job.Unique, "unique", false, "use the key as it is, and skip ticks while the previous job is unfinished")

	add("pause-schedule NETWORK NAME SCHEDULE", "Skip the ticks of a schedule until it is resumed", func(cmd *cobra.Command, c collection.Config, args []string) error {
		return collection.PauseSchedule(cmd.Context(), c, args[0], true)
	})
	add("resume-schedule NETWORK NAME SCHEDULE", "Resume a paused schedule", func(cmd *cobra.Command, c collection.Config, args []string) error {
		return collection.PauseSchedule(cmd.Context(), c, args[0], false)
	})
	add("delete-schedule NETWORK NAME SCHEDULE", "Remove a schedule", func(cmd *cobra.Command, c collection.Config, args []string) error {
		return collection.DeleteSchedule(cmd.Context(), c, args[0])
	})
}
