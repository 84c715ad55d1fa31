package page

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"carillon/cluster/api"
	"carillon/job"
	"carillon/model/backend"
	"carillon/run/report"
)

// Machines shows the machines of the cluster, or else this one.
func (p *Pages) Machines(w http.ResponseWriter, r *http.Request) error {
	t := &report.Table{Head: []string{"machine", "state", "devices", "nodes"}, Texts: 4}
	f := facts{"Title": "Machines", "Table": t, "Live": true}
	if p.jobs.Cluster == nil {
		t.Rows = [][]string{p.thisMachine()}
	} else if err := p.addCluster(r.Context(), t, f); err != nil {
		f["Error"] = "The cluster is not responding: " + err.Error()
	}
	return show(w, r, http.StatusOK, "machines.html", f)
}

func (p *Pages) thisMachine() []string {
	host, _ := os.Hostname() // "" will do
	row := []string{host, "idle", p.devices(), ""}
	for _, j := range p.jobs.Jobs() {
		if j.Live.Nodes != nil {
			row[1], row[3] = "training", strings.Join(j.Live.Nodes, ", ")
		}
	}
	return row
}

// findDevices says what jobs on this machine would compute with.
func (p *Pages) findDevices() string {
	c, err := backend.Choose(context.Background(), p.jobs.Env.BackendOptions(0))
	switch {
	case err != nil:
		return err.Error()
	case c.Devices != nil:
		return fmt.Sprintf("%d x %s", len(c.Devices), cmp.Or(c.Device, c.Kind))
	}
	return fmt.Sprintf("%s, %d cores", c.Platform(), cmp.Or(c.Threads, backend.ShareOfCores(1)))
}

func (p *Pages) addCluster(ctx context.Context, t *report.Table, f facts) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	machines, err := p.jobs.Cluster.Machines(ctx)
	for _, m := range machines {
		var nodes []string
		for _, n := range m.Nodes {
			if n.State != api.StateLost { // the machine's state says if that matters
				nodes = append(nodes, fmt.Sprintf("%s at step %d", cmp.Or(n.Error, n.KeptOut, n.Activity, n.State), n.Step))
			}
		}
		t.Rows = append(t.Rows, []string{m.Name, cmp.Or(m.Error, m.State), strings.Join(m.Devices, " "), strings.Join(nodes, ", ")})
	}
	all, jobsErr := p.jobs.Cluster.Jobs(ctx)
	label := func(id job.ID) span {
		j, _ := p.jobs.Job(string(id)) // it may not be this server's
		i := slices.IndexFunc(all, func(j api.JobSummary) bool { return j.ID == id })
		return span{Job: cmp.Or(j.Name(), string(id)), Hue: 137 * i} // the golden angle keeps neighbors apart
	}
	queue := &report.Table{Head: []string{"job", "owner", "priority", "state", "nodes", "why it waits"}, Texts: 6}
	for _, j := range slices.DeleteFunc(slices.Clone(all), func(j api.JobSummary) bool { return j.State.HasEnded() }) {
		queue.Rows = append(queue.Rows,
			[]string{label(j.ID).Job, j.Owner, fmt.Sprint(j.Priority), string(j.State), fmt.Sprint(j.Nodes), j.Waiting})
	}
	f["Queue"] = queue
	f["Timeline"], f["Since"] = timeline(time.Now(), machines, label)
	return cmp.Or(err, jobsErr)
}

// span is a time in which a machine has worked for a job. Left and Right are its margins, in percent of the timeline.
type span struct {
	Job         string
	Hue         int
	Left, Right float64
}

// timeline returns the spans of at most the last day by machine, and when the first begins.
func timeline(now time.Time, machines []api.Machine, label func(job.ID) span) (map[string][]span, time.Time) {
	length := time.Second
	spans := map[string][]span{}
	for _, m := range machines {
		if len(m.History) > 0 {
			length = min(max(length, now.Sub(m.History[0].Since)), 24*time.Hour)
		}
	}
	for _, m := range machines {
		right := 100 * m.Silent / length.Seconds()
		for _, a := range slices.Backward(m.History) {
			left := max(0, 100-100*now.Sub(a.Since).Seconds()/length.Seconds())
			if a.Job != "" && left+right < 100 {
				spans[m.Name] = append(spans[m.Name], span{
					Job:   label(a.Job).Job,
					Hue:   label(a.Job).Hue,
					Left:  left,
					Right: right,
				})
			}
			right = 100 - left
		}
	}
	return spans, now.Add(-length)
}
