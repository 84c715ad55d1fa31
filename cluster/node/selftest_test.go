package node

import (
	"errors"
	"log/slog"
	"slices"
	"testing"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/cluster/wire"
	"carillon/engine"
	"carillon/job"
	"carillon/job/recipe"
)

// compileOn compiles a tiny job for a backend, without some of its devices.
func compileOn(t *testing.T, name, method string, leftOut ...int) *Model {
	return compileJob(t, name, method, wire.JobInfo{LeftOut: leftOut})
}

func compileJob(t *testing.T, name, method string, info wire.JobInfo) *Model {
	backendtest.XLA(t)
	parsed, err := recipe.Parse("r.yaml", []byte("base_model: ../../demo/base\ndatasets: [{path: d.jsonl}]\ntask_type: causal_lm\n"+
		"sequence_len: 8\nlanes: 2\nmicro_batch_size: 1\nmethod: "+method))
	if err != nil {
		t.Fatal(err)
	}

	spec := parsed.Spec()
	c := compiler{Config{Backend: backend.Options{Name: name, Offline: true}}, slog.New(slog.DiscardHandler)}
	m, err := c.compileDir(t.Context(), spec, spec.BaseModel, info, func(string) {})
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// All devices get the new weights, and the test batch neither reads nor changes them.
func TestTestBatchPassesWithAnyWeights_XLA(t *testing.T) {
	for name, method := range map[string]string{"fakegpu:2": "lora", "cpu": "full"} {
		m := compileOn(t, name, method)
		e := engine.New(m.Model, engine.Config{})
		p := m.Params[0]
		w := m.Weights()
		before := e.Verify(p.Name, w[:p.Size]) // This makes the devices fetch the old weights.

		w[0]++
		want := slices.Clone(w[:p.Size])
		_, upload := e.Upload(w)
		if err := errors.Join(before, upload, e.SelfTest(), e.Verify(p.Name, want)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestTestBatchFindsTheWrongDevice_XLA(t *testing.T) {
	const programs = 100 // The device fails after more programs than the start runs.
	t.Setenv(backend.FailureEnv, "1@100:wrong")
	m := compileOn(t, "fakegpu:3", "lora")
	e := engine.New(m.Model, engine.Config{})

	err := e.SelfTest()
	for range programs {
		if err == nil {
			err = e.SelfTest()
		}
	}
	if !errors.Is(err, engine.ErrWrongResults) || !slices.Equal(m.Pool.Faulty(), []int{1}) {
		t.Errorf("the test gives %v, and blames the devices %v", err, m.Pool.Faulty())
	}

	if working, failed := compileOn(t, "fakegpu:3", "lora", 1).Devices(); !slices.Equal(working, []int{0, 2}) || failed != 1 {
		t.Errorf("with one left out, the devices %v work, and %d have failed", working, failed)
	}
}

func TestANodeThatIsShortOfMemoryRecomputesTheSameBits_XLA(t *testing.T) {
	recomputes := func(m *Model) bool {
		return m.Loaded.(*sessions).settings.DeviceSettings().GradientCheckpointingFrom > 0
	}
	needing := func(bytes int64) wire.JobInfo {
		return wire.JobInfo{Memory: job.NodeMemory{CPUWithoutCheckpointing: bytes}}
	}

	roomy := compileJob(t, "cpu", "full", needing(1))
	short := compileJob(t, "cpu", "full", needing(1<<50))
	if recomputes(roomy) || !recomputes(short) {
		t.Errorf("gradient checkpointing is %t with enough memory, and %t without", recomputes(roomy), recomputes(short))
	}
	if short.Fingerprint != roomy.Fingerprint {
		t.Errorf("the fingerprints are %s and %s", short.Fingerprint, roomy.Fingerprint)
	}
}
