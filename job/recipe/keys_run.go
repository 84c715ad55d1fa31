package recipe

import (
	"cmp"

	"carillon/job"
)

// runKeys returns the keys for what a run writes, and where it runs. None of them changes the trained weights.
func runKeys() []key {
	const maxNodes = 1 << 12

	all := []key{
		{name: "save_steps", value: 100, reason: "a failure loses little work", bounds: nonNegative, remote: anyValue},
		{
			name:   "save_minutes",
			value:  10.0,
			reason: "a failure loses little work, also with slow steps",
			bounds: between(0, 1e6),
			remote: anyValue,
		},
		{
			name:   "save_total_limit",
			value:  3,
			reason: "a damaged checkpoint has older ones to go back to",
			bounds: nonNegative,
			remote: anyValue,
		},
		{
			name:   "save_dtype",
			value:  "float32",
			reason: "the weights as they were trained",
			choices: &choices{
				supported: []string{"float32", "float16", "bfloat16"},
				spellings: map[string]string{
					"fp32": "float32", "f32": "float32", "fp16": "float16", "f16": "float16", "half": "float16", "bf16": "bfloat16",
				},
			},
			check: func(r *resolver) string {
				return when(r.spec.SaveDtype != "float32" && r.isNotFull(), "%s; adapters are always saved as float32", r.spec.SaveDtype)
			},
			remote: anyValue,
		},
		{name: "logging_steps", doc: "0, a twentieth of the total", bounds: nonNegative, remote: anyValue},
		{
			name: "report_to",
			choices: &choices{
				supported:   []string{"mlflow", "tensorboard", "none"},
				unsupported: []string{"wandb", "comet_ml", "clearml", "neptune", "swanlab", "trackio"},
			},
			remote: func(s job.Spec) string {
				return when(s.ReportsToMLflow(), "a request cannot log to MLflow with the server's credentials; leave it out")
			},
		},
		{
			name:   "output_dir",
			doc:    "runs/ and the recipe's file name without its extension",
			reason: "named after the recipe",
			derive: func(r *resolver) any { return "runs/" + cmp.Or(r.recipe.stem, string(r.recipe.Name), "job") },
			check: func(r *resolver) string {
				return when(r.spec.OutputDir == "", "empty; expected a directory, such as runs/mine")
			},
			remote: noValue,
		},
		{name: "store", doc: "the directory store in `output_dir`", remote: noValue},

		{
			name:   "nodes",
			value:  1,
			reason: "one node uses all devices of its machine",
			bounds: between(1, maxNodes),
			remote: func(s job.Spec) string { return atMost(8, s.Nodes) },
		},
		{name: "min_nodes", value: 1, reason: "any node can compute all lanes", bounds: between(1, maxNodes), remote: anyValue},
		{
			name:   "max_nodes",
			doc:    "0, as many as there are lanes",
			bounds: between(0, maxNodes),
			check: func(r *resolver) string {
				s := r.spec
				return when(s.MaxNodes > 0 && s.MaxNodes < s.MinNodes,
					"%d is below min_nodes %d; expected at least as many, or 0 for no limit", s.MaxNodes, s.MinNodes)
			},
			remote: anyValue,
		},
		{name: "device_kind", doc: "none, the kind with the most GPUs", remote: anyValue},
		// The key mixed only permits mixing backends, and so is outside the identity too. Checkpoints record whether
		// backends really were mixed.
		{name: "mixed", remote: anyValue},
		{name: "cpu_threads", doc: "0, all cores of the machine", bounds: between(0, 256), remote: anyValue},
	}

	for i := range all {
		all[i].outsideIdentity = true
	}
	return all
}
