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

	"carillon/backend"
	"carillon/cluster/api"
	"carillon/job"
	"carillon/run/report"
)

// Machines shows the machines of the cluster, or this machine if there is no cluster.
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
	state := "idle"
	nodes := ""
	for _, j := range p.jobs.Queue.List() {
		if j.Live.Nodes != nil {
			state = "training"
			nodes = strings.Join(j.Live.Nodes, ", ")
		}
	}

	host, _ := os.Hostname() // An empty name is acceptable.
	return []string{host, state, p.devices(), nodes}
}

// findDevices describes the devices that jobs on this machine would use.
func (p *Pages) findDevices() string {
	c, err := backend.Choose(context.Background(), p.jobs.Env.BackendOptions(0))
	if err != nil {
		return err.Error()
	}

	if c.Devices != nil {
		return fmt.Sprintf("%d x %s", len(c.Devices), cmp.Or(c.Device, c.Kind))
	}
	return fmt.Sprintf("%s, %d cores", c.Platform(), cmp.Or(c.Threads, backend.ShareOfCores(1)))
}

// addCluster adds the cluster's machines to t, and its queue and timeline to f. If one of its two queries fails,
// it still adds the result of the other, and then returns the error.
func (p *Pages) addCluster(ctx context.Context, t *report.Table, f facts) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()

	machines, machinesErr := p.jobs.Cluster.Machines(ctx)
	for _, m := range machines {
		var nodes []string
		for _, n := range m.Nodes {
			// Do not list nodes that the cluster has lost. If the machine itself is affected, the state column says so.
			if n.State != api.StateLost {
				nodes = append(nodes, fmt.Sprintf("%s at step %d", cmp.Or(n.Error, n.KeptOut, n.Activity, n.State), n.Step))
			}
		}
		t.Rows = append(t.Rows, []string{m.Name, cmp.Or(m.Error, m.State), strings.Join(m.Devices, " "), strings.Join(nodes, ", ")})
	}

	all, jobsErr := p.jobs.Cluster.Jobs(ctx)
	label := func(id job.ID) span {
		// A job that this server has not submitted is labeled with its id.
		j, _ := p.jobs.Queue.Get(string(id))

		// Hues that are a golden angle apart give neighboring jobs clearly different colors.
		const goldenAngle = 137 // degrees
		i := slices.IndexFunc(all, func(j api.JobSummary) bool { return j.ID == id })
		return span{Job: cmp.Or(j.Name(), string(id)), Hue: goldenAngle * i}
	}

	queue := &report.Table{Head: []string{"job", "owner", "priority", "state", "nodes", "why it waits"}, Texts: 6}
	for _, j := range all {
		if !j.State.HasEnded() {
			row := []string{label(j.ID).Job, j.Owner, fmt.Sprint(j.Priority), string(j.State), fmt.Sprint(j.Nodes), j.Waiting}
			queue.Rows = append(queue.Rows, row)
		}
	}

	f["Queue"] = queue
	f["Timeline"], f["Since"] = timeline(time.Now(), machines, label)
	return cmp.Or(machinesErr, jobsErr)
}

// span is a bar on the timeline: a period in which a machine worked on one job. Left and Right are its distances
// from the two ends of the timeline, in percent.
type span struct {
	Job         string
	Hue         int
	Left, Right float64
}

// timeline returns the spans of each machine, and the time at which the timeline begins, at most a day ago.
func timeline(now time.Time, machines []api.Machine, label func(job.ID) span) (map[string][]span, time.Time) {
	length := time.Second
	for _, m := range machines {
		if len(m.History) > 0 {
			length = max(length, now.Sub(m.History[0].Since))
		}
	}
	length = min(length, 24*time.Hour)

	spans := map[string][]span{}
	for _, m := range machines {
		// The history records only when each span began. Walk it backwards: the newest span ends when the machine
		// was last heard from, m.Silent seconds ago, and each older span ends where its successor begins.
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
