package terraform

import (
	"testing"

	"github.com/zclconf/go-cty/cty"
	"go.yaml.in/yaml/v4"
)

func TestOnlyALeaderPublishesWantedMachines(t *testing.T) {
	var c cloudConfig
	if err := yaml.Unmarshal([]byte(render(t, "aws", "coordinator.yaml.tftpl")), &c); err != nil {
		t.Fatal(err)
	}
	m := machine{dir: t.TempDir(), script: c.WriteFiles[2].Content}
	m.write(t, "bin/aws", "#!/bin/sh\nfor last; do :; done; printf %s $last")

	for metrics, want := range map[string]string{
		"carillon_leads 0": "", `carillon_wanted_machines{kind="any"} 0`: "0",
		`carillon_wanted_machines{kind="any"} 1` + "\n" + `carillon_wanted_machines{kind="cuda NVIDIA A10G"} 4`: "5",
	} {
		m.write(t, "bin/curl", "#!/bin/sh\necho '"+metrics+"'")
		if got, err := m.install(t); err != nil || got != want {
			t.Errorf("%s: published %q, want %q; error %v", metrics, got, want, err)
		}
	}
}

// AWS requires at most 20 steps, without gaps, and the last one without an upper bound.
func TestScalingStepsGoFromZeroToTheMaximum(t *testing.T) {
	step := topBlock(t, "aws", "resource aws_autoscaling_policy wanted").Blocks[0].Body.Blocks[0].Body
	for most, steps := range map[int64]int{0: 1, 1: 2, 19: 20, 20: 11, 64: 17} {
		vars := map[string]cty.Value{"var": object("node_count", cty.NumberIntVal(most))}
		sizes := value(t, topBlock(t, "aws", "locals aws/scaling.tf"), "node_sizes", vars)
		vars["local"] = object("node_sizes", sizes)

		upper := cty.Zero
		for i, size := range sizes.AsValueSlice() {
			vars["step_adjustment"] = cty.ObjectVal(map[string]cty.Value{"key": cty.NumberIntVal(int64(i)), "value": size})
			if lower := value(t, step, "metric_interval_lower_bound", vars); !lower.RawEquals(upper) || lower.GreaterThan(size).True() {
				t.Errorf("node_count %d: the step to %#v begins at %#v, after %#v", most, size, lower, upper)
			}
			upper = value(t, step, "metric_interval_upper_bound", vars)
		}

		if !upper.IsNull() || sizes.LengthInt() != steps {
			t.Errorf("node_count %d: the sizes are %#v, up to %#v", most, sizes, upper)
		}
	}
}
