package system

import (
	"reflect"
	"testing"

	"carillon"
	"carillon/internal/testtool"
	"carillon/model/backend"
	"carillon/study/sweep"
)

// A cluster pauses and continues the trials of a sweep, and gives the table and the winner of one machine.
func TestSweepInACluster(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	c, env := startCluster(t), carillon.Env{Backend: backend.Go, Offline: true}
	c.machine("m1", "go")
	c.machine("m2", "go")
	p, err := start(t, spec(t, "max_nodes=2", "max_steps=6", "val_set_size=6"), 1, "").plan(t.Context(), env)
	if err != nil {
		t.Fatal(err)
	}
	var tables []*sweep.Table
	for _, runner := range []carillon.Runner{carillon.Local{}, carillon.Cluster{Client: c.user}} {
		cfg := sweep.Config{Space: sweep.Space{{Key: "learning_rate", Values: []string{"1e-5", "1e-2"}}}}
		cfg.Dir, cfg.Runner = t.TempDir(), runner
		table, err := sweep.Run(testtool.Context(t), env, p, cfg)
		if err != nil {
			t.Fatalf("%T: %v", runner, err)
		}
		table.Winner.Recipe, table.Winner.Run = "", ""
		tables = append(tables, table)
	}
	if here := tables[0]; !reflect.DeepEqual(here, tables[1]) || len(here.Rows[0].Rungs) != 2 || here.Winner.SHA256 == "" {
		t.Errorf("one machine gives\n%vand the cluster\n%v", here.Document(), tables[1].Document())
	}
}
