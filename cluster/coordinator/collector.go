package coordinator

import (
	"maps"

	"github.com/prometheus/client_golang/prometheus"

	"carillon/cluster/leader"
	"carillon/job"
)

// jobLabel names the job of a metric. Prometheus uses the label "job" for what it scrapes.
const jobLabel = "job_id"

// jobGauge is a metric of the job whose turn it is.
type jobGauge struct {
	desc  *prometheus.Desc
	value func(scrape) (value float64, known bool)
}

// scrape is what the leader reports at one moment.
type scrape struct {
	leader.Status
	overview leader.Overview
}

func newJobGauge(name, help string, value func(scrape) (float64, bool)) jobGauge {
	return jobGauge{prometheus.NewDesc(name, help, []string{jobLabel}, nil), value}
}

var jobGauges = []jobGauge{
	newJobGauge("carillon_step", "The highest step that a node of the job has finished.",
		func(s scrape) (float64, bool) { return float64(s.Step), true }),
	newJobGauge("carillon_steps", "The job's number of steps.",
		func(s scrape) (float64, bool) { return float64(s.Steps), true }),
	newJobGauge("carillon_saved_step", "Step of the newest saved checkpoint.",
		func(s scrape) (float64, bool) { return float64(s.SavedStep), true }),
	newJobGauge("carillon_checkpoint_age_seconds", "Time since the newest checkpoint, or since this coordinator began to lead the job.",
		func(s scrape) (float64, bool) { return s.overview.CheckpointAge.Seconds(), true }),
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
	errorsDesc   = prometheus.NewDesc("carillon_errors", "Current errors, as in carillon status.", nil, nil)
	jobsDesc     = prometheus.NewDesc("carillon_jobs", "Jobs by state, as in carillon jobs.", []string{"state"}, nil)
	machinesDesc = prometheus.NewDesc("carillon_machines", "Machines by state, as in carillon nodes.", []string{"state"}, nil)
)

// These states are reported also if nothing is in them, so that a query gives 0 instead of no data.
var (
	noJobs     = map[job.State]int{job.Queued: 0, job.Waiting: 0, job.Running: 0, job.Stopping: 0, job.Finished: 0, job.Failed: 0}
	noMachines = map[string]int{"idle": 0, "working": 0, leader.StateDraining: 0, leader.StateFailing: 0, leader.StateLost: 0}
)

// leaderCollector is a prometheus.Collector of what the leader knows.
type leaderCollector struct{ c *Coordinator }

// Describe implements prometheus.Collector.
func (leaderCollector) Describe(out chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{leadsDesc, errorsDesc, jobsDesc, machinesDesc} {
		out <- desc
	}
	for _, g := range jobGauges {
		out <- g.desc
	}
}

// Collect implements prometheus.Collector.
func (l leaderCollector) Collect(out chan<- prometheus.Metric) {
	s, err := l.scrape()
	if err != nil { // it is not the leader
		out <- sample(leadsDesc, 0)
		return
	}
	out <- sample(leadsDesc, 1)
	out <- sample(errorsDesc, float64(len(s.Errors)))
	collectStates(out, jobsDesc, noJobs, s.overview.Jobs)
	collectStates(out, machinesDesc, noMachines, s.overview.Machines)
	if s.Job == "" || s.End != nil {
		return
	}
	for _, g := range jobGauges {
		if value, known := g.value(s); known {
			out <- sample(g.desc, value, string(s.Job))
		}
	}
}

func (l leaderCollector) scrape() (s scrape, err error) {
	if s.Status, err = l.c.status(""); err != nil {
		return s, err
	}
	s.overview, err = l.c.leader.Overview()
	return s, err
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
