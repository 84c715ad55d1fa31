package page

import (
	"fmt"
	"testing"
	"time"

	"carillon/cluster/api"
	"carillon/job"
)

func TestTimeline(t *testing.T) {
	now := time.Now()
	ago := func(id job.ID, seconds time.Duration) api.Assignment {
		return api.Assignment{Job: id, Since: now.Add(-seconds * time.Second)}
	}

	lost := api.Machine{Name: "m", Silent: 10, History: []api.Assignment{ago("a", 100), ago("", 75), ago("b", 50)}}
	spans, since := timeline(now, []api.Machine{lost}, func(id job.ID) span { return span{Job: string(id)} })

	got := ""
	for _, s := range spans["m"] {
		got += fmt.Sprintf("%s from %v to %v; ", s.Job, s.Left, 100-s.Right)
	}
	if got != "b from 50 to 90; a from 0 to 25; " || now.Sub(since) != 100*time.Second {
		t.Errorf("%s since %v", got, now.Sub(since))
	}
}
