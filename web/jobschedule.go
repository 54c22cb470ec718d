package web

import (
	"context"
	"encoding/json"
	"time"

	"github.com/mosaik-go/mosaik/collections"
)

// scheduleSpec is the JSON form of a [collections.ScheduleSpec] with its template.
type scheduleSpec struct {
	Cron     string   `json:"cron,omitempty"`
	TimeZone string   `json:"time_zone,omitempty"`
	Every    duration `json:"every,omitzero"`
	CatchUp  int      `json:"catch_up,omitempty"`
	Job      jobSpec  `json:"job"`
}

// schedule is the JSON form of a [collections.ScheduleInfo].
type schedule struct {
	Name string `json:"name"`
	scheduleSpec
	Paused bool      `json:"paused"`
	Last   time.Time `json:"last,omitzero"`
	Next   time.Time `json:"next,omitzero"`
	Error  string    `json:"error,omitempty"`

	LastJob    time.Time `json:"last_job,omitzero"`
	SkipReason string    `json:"skip_reason,omitempty"`
}

// schedules lists the stored schedules of a queue.
type schedules struct {
	Schedules []schedule `json:"schedules"`
}

func scheduleRoutes() []*route {
	const path = "api/queues/{name}/jobs/schedules"
	wait := []param{timeoutParam}
	return []*route{
		{method: "GET", path: path, summary: "List the stored schedules with their next ticks", serve: listSchedules, response: schedules{}, params: []param{strongParam, timeoutParam}},
		{method: "PUT", path: path + "/{schedule}", summary: "Store a schedule whose jobs the queue enqueues", serve: setSchedule, request: scheduleSpec{}, response: outcome{}, params: wait},
		{method: "DELETE", path: path + "/{schedule}", summary: "Remove a schedule; ok reports whether it existed", serve: deleteSchedule, response: outcome{}, params: wait},
		{method: "POST", path: path + "/{schedule}/pause", summary: "Pause a schedule; ok reports whether it exists", serve: pauseScheduleHandler(true), response: outcome{}, params: wait},
		{method: "POST", path: path + "/{schedule}/resume", summary: "Resume a schedule with its next tick; ok reports whether it exists", serve: pauseScheduleHandler(false), response: outcome{}, params: wait},
	}
}

func listSchedules(ctx context.Context, c *call) (response, error) {
	infos, err := handleOf[*jsonQueue](c).Schedules(ctx)
	out := schedules{make([]schedule, len(infos))}
	for i, s := range infos {
		job := jobSpec{rawJSON(s.Job.Value), rawJSON(s.Job.Key), rawJSON(s.Job.Priority), duration(s.Job.Delay), s.Job.Unique, duration(s.Job.UniqueFor)}
		out.Schedules[i] = schedule{s.Name, scheduleSpec{s.Cron, s.TimeZone, duration(s.Every), s.CatchUp, job}, s.Paused, s.Last, s.Next, s.Error, s.LastJob, s.SkipReason}
	}
	return response{value: out}, err
}

func setSchedule(ctx context.Context, c *call) (response, error) {
	body := scheduleSpec{Job: jobSpec{Key: json.RawMessage(`""`)}} // stands for the schedule's name
	if err := c.body.decodeObject(&body); err != nil {
		return response{}, err
	}
	spec := collections.ScheduleSpec{Name: c.pathParams["schedule"], Cron: body.Cron, TimeZone: body.TimeZone, Every: time.Duration(body.Every), CatchUp: body.CatchUp}
	if err := spec.Validate(); err != nil {
		return response{}, invalidf("", "%v", err)
	}
	if body.Job.Value == nil {
		return response{}, invalidf("job", "a schedule needs a job with a value")
	}
	if err := declareJSONValues(ctx, c); err != nil {
		return response{}, err
	}
	template, err := body.Job.convert("job", c.collection.types.Priorities)
	if err != nil {
		return response{}, err
	}
	return response{value: outcome{OK: true}}, handleOf[*jsonQueue](c).SetSchedule(ctx, spec, template)
}

func deleteSchedule(ctx context.Context, c *call) (response, error) {
	found, err := handleOf[*jsonQueue](c).DeleteSchedule(ctx, c.pathParams["schedule"])
	return response{value: outcome{OK: found}}, err
}

func pauseScheduleHandler(paused bool) func(context.Context, *call) (response, error) {
	return func(ctx context.Context, c *call) (response, error) {
		found, err := handleOf[*jsonQueue](c).SetSchedulePaused(ctx, c.pathParams["schedule"], paused)
		return response{value: outcome{OK: found}}, err
	}
}
