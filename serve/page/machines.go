package page

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	"carillon/cluster/leader"
	"carillon/model/backend"
	"carillon/run/report"
)

// Machines shows the machines of the cluster, or else this one.
func (p *Pages) Machines(w http.ResponseWriter, r *http.Request) error {
	t := &report.Table{Head: []string{"machine", "state", "devices", "nodes"}, Texts: 4}
	f := facts{"Title": "Machines", "Table": t, "Live": true}
	if p.jobs.Cluster == nil {
		t.Rows = [][]string{p.thisMachine()}
	} else if err := p.addCluster(r.Context(), t); err != nil {
		f["Error"] = "The cluster is not responding: " + err.Error()
	}
	return show(w, http.StatusOK, "machines.html", f)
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

func (p *Pages) addCluster(ctx context.Context, t *report.Table) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	machines, err := p.jobs.Cluster.Machines(ctx)
	for _, m := range machines {
		var nodes []string
		for _, n := range m.Nodes {
			if n.State != leader.StateLost { // the machine's state says if that matters
				nodes = append(nodes, fmt.Sprintf("%s at step %d", cmp.Or(n.Error, n.KeptOut, n.Activity, n.State), n.Step))
			}
		}
		t.Rows = append(t.Rows, []string{m.Name, cmp.Or(m.Error, m.State), strings.Join(m.Devices, " "), strings.Join(nodes, ", ")})
	}
	return err
}
