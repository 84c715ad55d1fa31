package coordinator

import (
	"maps"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"carillon/cluster/api"
	"carillon/cluster/leader"
	"carillon/job"
)

// jobGauge is a metric that is exported for each job that has not ended. The label that names the job is job_id,
// because Prometheus reserves "job" for the scrape target.
type jobGauge struct {
	desc  *prometheus.Desc
	value func(scrape) (value float64, known bool)
}

// scrape holds the leader's information about one job, from which the job's Prometheus gauges are computed.
type scrape struct {
	api.Status
	summary  api.JobSummary
	overview leader.Overview
}

func newJobGauge(name, help string, value func(scrape) (float64, bool)) jobGauge {
	return jobGauge{desc: prometheus.NewDesc(name, help, []string{"job_id", "owner"}, nil), value: value}
}

var jobGauges = []jobGauge{
	newJobGauge("carillon_step", "The highest step that a node of the job has finished.",
		func(s scrape) (float64, bool) { return float64(s.Step), true }),
	newJobGauge("carillon_steps", "The job's number of steps.",
		func(s scrape) (float64, bool) { return float64(s.Steps), true }),
	newJobGauge("carillon_saved_step", "Step of the newest saved checkpoint.",
		func(s scrape) (float64, bool) { return float64(s.SavedStep), true }),
	newJobGauge("carillon_checkpoint_age_seconds", "Time since the newest checkpoint, or since this coordinator began to lead the job.",
		func(s scrape) (float64, bool) {
			age, runs := s.overview.CheckpointAge[s.Job]
			return age.Seconds(), runs
		}),
	newJobGauge("carillon_waited_seconds", "Time since the job last ran, or was submitted; 0 while it runs. A held job has none.",
		func(s scrape) (float64, bool) { return s.summary.Waited, s.State != job.Held }),
	newJobGauge("carillon_members", "Nodes that train now.",
		func(s scrape) (float64, bool) { return float64(len(s.Roster.Members)), true }),
	newJobGauge("carillon_roster_count", "Rosters of this incarnation so far.",
		func(s scrape) (float64, bool) { return float64(s.Roster.Number.Count), true }),
	newJobGauge("carillon_loss", "Mean loss of the newest step.", func(s scrape) (float64, bool) {
		if s.Record == nil {
			return 0, false
		}
		return s.Record.Counters.MeanLoss(), true
	}),
	newJobGauge("carillon_step_seconds", "Duration of the newest step.", func(s scrape) (float64, bool) {
		if s.Record == nil {
			return 0, false
		}
		return s.Record.Seconds, true
	}),
}

var (
	leadsDesc = prometheus.NewDesc("carillon_leads",
		"1 if this coordinator is the leader. Only the leader reports jobs, machines and errors.", nil, nil)
	errorsDesc   = prometheus.NewDesc("carillon_errors", "Current errors, as in carillon jobs status.", nil, nil)
	jobsDesc     = prometheus.NewDesc("carillon_jobs", "Jobs by state, as in carillon jobs list.", []string{"state"}, nil)
	machinesDesc = prometheus.NewDesc("carillon_machines", "Machines by state, as in carillon cluster nodes list.", []string{"state"}, nil)
	wantedDesc   = prometheus.NewDesc("carillon_wanted_machines", "Machines that the open jobs could use.", []string{"kind"}, nil)
	usageDesc    = prometheus.NewDesc("carillon_device_seconds_total", "Device time of an owner's jobs.", []string{"owner"}, nil)
)

// These states are exported even if no job or machine is in them, so that a query gives 0 instead of no data.
var (
	noJobs = map[job.State]int{
		job.Queued: 0, job.Held: 0, job.Waiting: 0, job.Running: 0, job.Stopping: 0, job.Finished: 0, job.Failed: 0,
	}
	noMachines = map[string]int{
		"idle": 0, "working": 0, api.StateDraining: 0, api.StateFailing: 0, api.StateQuarantined: 0, api.StateLost: 0,
	}
)

// leaderCollector exports the leader's view of the jobs and machines to Prometheus.
type leaderCollector struct{ c *Coordinator }

// Describe implements prometheus.Collector.
func (leaderCollector) Describe(out chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{leadsDesc, errorsDesc, jobsDesc, machinesDesc, wantedDesc, usageDesc} {
		out <- desc
	}
	for _, g := range jobGauges {
		out <- g.desc
	}
}

// Collect implements prometheus.Collector.
func (l leaderCollector) Collect(out chan<- prometheus.Metric) {
	overview, overviewErr := l.c.leader.Overview()
	jobs, jobsErr := l.c.leader.Jobs()
	isLeader := overviewErr == nil && jobsErr == nil
	if !isLeader {
		out <- sample(leadsDesc, 0)
		return
	}

	out <- sample(leadsDesc, 1)
	collectStates(out, jobsDesc, noJobs, overview.Jobs)
	collectStates(out, machinesDesc, noMachines, overview.Machines)
	collectStates(out, wantedDesc, map[string]int{}, overview.Wanted)
	for owner, u := range overview.Usage {
		out <- prometheus.MustNewConstMetric(usageDesc, prometheus.CounterValue, u.Seconds, owner)
	}

	errs := slices.Concat(overview.Warnings, l.c.warnings())
	for _, j := range jobs {
		if j.State.HasEnded() {
			continue
		}
		s, err := l.c.leader.Status(j.ID)
		if err != nil {
			continue
		}

		errs = append(errs, s.Errors...)
		for _, g := range jobGauges {
			if value, known := g.value(scrape{Status: s, summary: j, overview: overview}); known {
				out <- sample(g.desc, value, string(j.ID), j.Owner)
			}
		}
	}

	slices.Sort(errs)
	out <- sample(errorsDesc, float64(len(slices.Compact(errs))))
}

func collectStates[State ~string](out chan<- prometheus.Metric, desc *prometheus.Desc, zeros, counts map[State]int) {
	all := maps.Clone(zeros)
	maps.Copy(all, counts)
	for state, n := range all {
		out <- sample(desc, float64(n), string(state))
	}
}

func sample(desc *prometheus.Desc, value float64, labels ...string) prometheus.Metric {
	return prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, labels...)
}
